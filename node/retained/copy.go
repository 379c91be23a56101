package retained

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
)

// Message is a retained message. One without a payload deletes its topic.
type Message struct {
	Topic      string
	Payload    string
	QoS        byte   // 0 or 1
	Properties string // of MQTT 5, encoded
}

func (m Message) digest() uint32 { return uint32(xxhash.Sum64String(m.Topic + "\x00" + m.Payload)) }

// Request asks a broker to store messages, and then to list those that match any filter.
type Request struct {
	Publish []Message
	Filters []string

	watch bool // subscribe before publishing, to learn which of the topics the channel may read
	ping  bool // with watch: send an empty message that is not retained to each filter
}

// Listing answers a Request.
type Listing struct {
	Messages map[string]Message // by topic
	Unlisted []string           // filters that may match more

	silent    []string  // with Request.watch: the filters on which no message arrived
	connected time.Time // the broker has been running since then
	receipt   receipt   // set by Copy.listTopics
}

// Brokers answers requests. *Store is one.
type Brokers interface {
	Exchange(context.Context, fsm.Place, Request) (Listing, error)
}

// Report is the result of a copy.
type Report struct {
	Outcome   fsm.RetainedOutcome
	Conflicts []string // topics
	Unlisted  []string // filters and topics
	Err       error    // with fsm.RetainedFailed
	Outdated  []byte   // likewise; see fsm.LeftPlace
	// Dropped says that a broker acknowledged a message without storing it, as EMQX does at its rate limit. A later run
	// writes only what is still missing.
	Dropped bool
}

// maxReported bounds the lists of a Report.
const maxReported = 10

// Copy copies the retained messages of a device. It can run repeatedly, one run at a time.
type Copy struct {
	From, To fsm.Place
	// TargetRead, if set, is called in each run after it has read the target for the first time.
	TargetRead func()

	tables    *fsm.Tables
	key       fsm.DeviceKey
	templates []fsm.TopicTemplate
	filters   []string
	exact     []string // topics that the device subscribes to; some brokers list nothing for a wildcard
	returning bool     // the device was at To before, so other values are to be expected there
	mirror    bool     // every copy since the device left To was complete
	switched  atomic.Bool

	stale     map[uint32]bool   // digests of values at From that a failed copy should have replaced
	outdated  map[uint32]bool   // digests of values at To from before the switch
	settled   map[string]uint32 // digest of the value at From that an earlier run has dealt with, by topic
	present   map[string]bool   // topics that To has had; one that is missing now was deleted after the switch
	conflicts []string

	sourceRead     time.Time // when the last run that settled values had listed From
	receiptDropped bool
}

// NewCopy returns a copy between two places of a device's session.
func NewCopy(tables *fsm.Tables, o fsm.SessionOwner, from, to fsm.Place, subscriptions []fsm.Subscription) *Copy {
	topo, session := tables.Topology(), tables.StoredSession(o.Key, o.Tenant)
	c := &Copy{
		From: from, To: to, tables: tables, key: o.Key, templates: topo.DeviceTopics(), mirror: true,
		stale: map[uint32]bool{}, outdated: map[uint32]bool{}, settled: map[string]uint32{}, present: map[string]bool{},
	}
	for _, template := range c.templates {
		if filter, ok := template.Filter(o.Key); ok && (filter[0] != '$' || template[0] == '$') {
			c.filters = append(c.filters, filter)
		}
	}
	for _, s := range subscriptions {
		if !hasWildcard(s.Filter) && matchesAny(c.filters, s.Filter) {
			c.exact = append(c.exact, s.Filter)
		}
	}
	digests := c.stale
	if session.At != from {
		digests = c.outdated
	}
	for _, left := range session.Left {
		if c.returning = c.returning || topo.SharesSessions(left.Place, to); c.returning {
			c.mirror = c.mirror && (left.Retained == fsm.RetainedCopied || left.Retained == fsm.RetainedConflict)
		}
		for b := []byte(left.Outdated); len(b) >= 4; b = b[4:] {
			digests[binary.BigEndian.Uint32(b)] = true
		}
	}
	c.mirror = c.mirror && c.returning
	return c
}

// NoteSwitch says that new values may appear at the target from now on. Any goroutine may call it.
func (c *Copy) NoteSwitch() { c.switched.Store(true) }

// HasChannels reports whether both places can be reached.
func (c *Copy) HasChannels() bool {
	topo := c.tables.Topology()
	return topo.ClusterByID(c.From.Cluster).ReachesRetained() && topo.ClusterByID(c.To.Cluster).ReachesRetained()
}

// Run makes one attempt.
func (c *Copy) Run(ctx context.Context, brokers Brokers) Report {
	unlisted, err := c.transfer(ctx, brokers)
	slices.Sort(unlisted)
	unlisted = slices.Compact(unlisted)
	r := Report{Outcome: fsm.RetainedCopied, Conflicts: c.conflicts, Unlisted: unlisted[:min(len(unlisted), maxReported)]}
	r.Dropped = errors.Is(err, errNotStored) || c.receiptDropped
	switch {
	case errors.Is(err, errTooLarge):
		r.Outcome = fsm.RetainedTooLarge
	case err != nil:
		r.Outcome, r.Err = fsm.RetainedFailed, err
		for _, digest := range slices.Sorted(maps.Keys(c.outdated))[:min(len(c.outdated), fsm.MaxOutdatedBytes/4)] {
			r.Outdated = binary.BigEndian.AppendUint32(r.Outdated, digest)
		}
	case len(unlisted) > 0:
		r.Outcome = fsm.RetainedUnlisted
	case len(c.conflicts) > 0:
		r.Outcome = fsm.RetainedConflict
	}
	return r
}

func (c *Copy) transfer(ctx context.Context, brokers Brokers) (unlisted []string, err error) {
	c.receiptDropped = false
	// The target comes first: its values must be known as outdated even if the source never answers.
	target, err := c.listTopics(ctx, brokers, c.To, nil)
	if err != nil {
		return nil, err
	}
	if c.noteTarget(target); c.TargetRead != nil {
		c.TargetRead()
	}
	source, err := c.listTopics(ctx, brokers, c.From, target.Messages)
	if err != nil {
		return nil, err
	}
	sourceRead := time.Now()
	if c.switched.Load() || len(target.Unlisted) > 0 {
		if target, err = c.listTopics(ctx, brokers, c.To, source.Messages); err != nil {
			return nil, err
		}
		c.noteTarget(target)
	}
	deletions, hidden, err := confirmDeletions(ctx, brokers, c.From, c.planDeletions(source, target))
	if err != nil {
		return nil, err
	}
	writes := append(c.planWrites(source, target), deletions...)
	for _, m := range writes {
		c.outdated[m.digest()] = true
	}
	result, err := storeMessages(ctx, brokers, c.To, writes, target.Messages)
	if err != nil {
		return nil, err
	}
	c.noteWrites(source, writes, result)
	c.sourceRead = sourceRead
	if len(result.dropped) > 0 {
		return nil, fmt.Errorf("store %.200q: %w", result.dropped[0], errNotStored)
	}
	if len(result.unreadable) == 0 && !slices.ContainsFunc(target.Unlisted, isExact) {
		c.storeReceipt(ctx, brokers, source.receipt.addValues(source.Messages), target.receipt)
	}
	return slices.Concat(result.unreadable, hidden, source.Unlisted), nil
}

// noteWrites remembers what a later run need not write again.
func (c *Copy) noteWrites(source Listing, writes []Message, result writeResult) {
	for topic, m := range source.Messages {
		if !slices.Contains(result.dropped, topic) {
			c.settled[topic] = m.digest()
		}
	}
	for _, m := range writes {
		if !slices.Contains(result.dropped, m.Topic) {
			c.present[m.Topic] = m.Payload != "" && !slices.Contains(result.unreadable, m.Topic)
		}
	}
	for _, topic := range result.overtaken {
		c.noteConflict(topic)
	}
}

// storeReceipt does not fail the copy: without a receipt, a later return deletes nothing and reports conflicts.
func (c *Copy) storeReceipt(ctx context.Context, brokers Brokers, next, old receipt) {
	if next == old {
		return
	}
	topic := nameReceipt(c.key)
	result, _ := storeMessages(ctx, brokers, c.To, []Message{{Topic: topic, Payload: string(next), QoS: 1}},
		map[string]Message{topic: {Topic: topic, Payload: string(old)}})
	c.receiptDropped = len(result.dropped) > 0
}

// listTopics lists the device's topics and its receipt. If the broker cannot, it asks for each topic that is known by
// name.
func (c *Copy) listTopics(ctx context.Context, b Brokers, at fsm.Place, known map[string]Message) (Listing, error) {
	if len(c.filters) == 0 {
		return Listing{}, nil
	}
	receiptTopic := nameReceipt(c.key)
	all, err := b.Exchange(ctx, at, Request{Filters: append(slices.Clip(c.filters), receiptTopic)})
	all.Unlisted = slices.DeleteFunc(all.Unlisted, func(filter string) bool { return filter == receiptTopic })
	if err == nil && len(all.Unlisted) > 0 {
		topics := slices.AppendSeq(slices.Clone(c.exact), maps.Keys(known))
		slices.Sort(topics)
		var named Listing
		named, err = b.Exchange(ctx, at, Request{Filters: slices.Compact(topics)})
		maps.Copy(all.Messages, named.Messages)
		all.Unlisted = append(all.Unlisted, named.Unlisted...)
		if named.connected.After(all.connected) {
			all.connected = named.connected
		}
	}
	all.receipt = receipt(all.Messages[receiptTopic].Payload)
	maps.DeleteFunc(all.Messages, func(topic string, _ Message) bool { return isOwnTopic(topic) })
	return all, err
}

func (c *Copy) noteTarget(target Listing) {
	before := !c.switched.Load()
	for topic, m := range target.Messages {
		if c.present[topic] = true; before {
			c.outdated[m.digest()] = true
		}
	}
}

// planWrites returns what the target needs, and notes conflicts.
func (c *Copy) planWrites(source, target Listing) (writes []Message) {
	for _, topic := range slices.Sorted(maps.Keys(source.Messages)) {
		m := source.Messages[topic]
		old, exists := target.Messages[topic]
		earlier, again := c.settled[topic]
		switch {
		case old.Payload == m.Payload, again && earlier == m.digest():
		case !exists && !c.present[topic] && !(c.returning && c.stale[m.digest()]):
			writes = append(writes, m)
		case !exists || c.stale[m.digest()] || !c.mayReplace(old) || !again && c.isRolledBack(source, target, topic):
			c.noteConflict(topic)
		default:
			if writes = append(writes, m); !c.returning && !again {
				c.noteConflict(topic)
			}
		}
	}
	return writes
}

// isRolledBack reports whether the source has returned to a saved state from an earlier stay of the device: its value
// is one that the target had before, and its receipt lacks the value that the target has now.
func (c *Copy) isRolledBack(source, target Listing, topic string) bool {
	return c.mirror && source.receipt != "" && !source.receipt.hasValue(target.Messages[topic]) &&
		target.receipt.hasValue(source.Messages[topic])
}

// planDeletions returns the topics that were deleted at the source, and notes those without proof as conflicts.
func (c *Copy) planDeletions(source, target Listing) (topics []string) {
	for topic, old := range target.Messages {
		_, exists := source.Messages[topic]
		_, existed := c.settled[topic]
		expected := c.mirror || existed || !exists && source.receipt.hasValue(old)
		if exists || !expected || slices.Contains(source.Unlisted, topic) || !c.mayReplace(old) {
			continue
		}
		// A broker that restarted empty lacks the topic too, so deleting needs proof that the source kept its state.
		if c.mirror && source.receipt.hasValue(old) || existed && !source.connected.After(c.sourceRead) {
			topics = append(topics, topic)
		} else {
			delete(c.settled, topic) // a later run has no better proof
			c.noteConflict(topic)
		}
	}
	return topics
}

func (c *Copy) noteConflict(topic string) {
	if len(c.conflicts) < maxReported && !slices.Contains(c.conflicts, topic) {
		c.conflicts = append(c.conflicts, topic)
	}
}

// mayReplace reports whether a value at the target is from before the switch, and belongs to no other device. The
// topics of the key "a" include those of "a/b".
func (c *Copy) mayReplace(m Message) bool {
	for _, template := range c.templates {
		for key := range template.Keys(m.Topic) {
			if _, recorded := c.tables.Device(key); recorded && key != c.key {
				return false
			}
		}
	}
	return c.outdated[m.digest()]
}

func hasWildcard(filter string) bool { return strings.ContainsAny(filter, "+#") }

func isExact(filter string) bool { return !hasWildcard(filter) }

func matchesAny(filters []string, topic string) bool {
	return slices.ContainsFunc(filters, func(filter string) bool { return packet.Matches(filter, topic) })
}
