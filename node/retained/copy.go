package retained

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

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

// Request asks a broker to store messages, and then to list those that match any filter.
type Request struct {
	Publish []Message
	Filters []string

	live  bool // publish without the retain flag
	watch bool // subscribe before publishing, to learn which of the topics the channel may read
	ping  bool // with watch: send a test message that is not retained to each filter

	sharedTopics []*fsm.SharedTopic
}

// needsMark reports whether a message must say that it repeats a value. The application listener restores the retain flag
// of a live one. A shared topic would take a copy for a new value, and let it replace a newer one.
func (r *Request) needsMark(m Message) bool {
	return r.live || slices.ContainsFunc(r.sharedTopics, func(s *fsm.SharedTopic) bool { return packet.Matches(s.Filter, m.Topic) })
}

// Listing answers a Request.
type Listing struct {
	Messages map[string]Message // by topic
	Unlisted []string           // filters that may match more

	silent    []string  // with Request.watch: the filters on which no message arrived
	connected time.Time // the broker has been running since then
}

// Brokers answers requests. *Store is one.
type Brokers interface {
	Exchange(context.Context, fsm.Place, Request) (Listing, error)
}

// Report is the result of a copy.
type Report struct {
	Outcome   fsm.RetainedOutcome   // the worst of Outcomes
	Outcomes  []fsm.RetainedOutcome // for each of Copy.Sources
	Conflicts []string              // topics and filters
	Unlisted  []string              // filters and topics
	Err       error                 // with fsm.RetainedFailed
	Failed    fsm.Place             // the broker that caused Err
	Outdated  []byte                // with Err; see fsm.OutdatedValues
	// Dropped says that a broker acknowledged a message without storing it, as EMQX does at its rate limit. A later run
	// writes only what is still missing.
	Dropped bool
}

// ErrDeferred is the Report.Err of a run that has left values for after the switch. See Copy.Queues.
var ErrDeferred = errors.New("some values wait until the gateways publish at the new broker")

// maxReported bounds the lists of a Report.
const maxReported = 10

// Copy copies the retained messages of a device. It can run repeatedly, one run at a time.
type Copy struct {
	From, To fsm.Place
	// Sources are From, and the earlier places whose values have not all followed the device. The newest comes first.
	Sources []fsm.Place
	// TargetRead, if set, is called in each run after it has read the target for the first time.
	TargetRead func()
	// Queues says that To has a session of the device with older messages. It would queue a copy there, ahead of the
	// messages at From. So a run leaves out the values that the device subscribes to, and ends with [ErrDeferred].
	// Change it only between runs.
	Queues bool
	// Cache may be nil. Copies that share one spare the brokers the questions that are the same for all devices.
	Cache *Cache

	tables     *fsm.Tables
	key        fsm.DeviceKey
	templates  []fsm.TopicTemplate
	filters    []string // the device's own topics
	exact      []string // those that it subscribes to by name; some brokers list nothing for a wildcard
	subscribed []string // all its filters
	switched   atomic.Bool
	writing    atomic.Bool
	wrote      atomic.Bool
	outdated   atomic.Pointer[fsm.OutdatedValues] // nil once a run has dealt with all sources

	// What the tables said at the start.
	arriving  bool               // the session was not at To yet
	fromLast  bool               // the device went from From straight to To
	returning bool               // it was at To before
	unmerged  bool               // and its changes there have not all followed it
	hid       fsm.OutdatedValues // at the place of the session
	owed      bool               // the device has missed values at its previous place, because a copy had failed

	// What earlier runs have learned.
	record     record            // of To, whether or not it is stored there
	earlier    stay              // the device's previous one at To
	targetRead time.Time         // when To was listed last
	marks      map[string]string // payloads of the marks at To that record includes, by the changed topic
	suspects   fsm.OutdatedValues
	wasHidden  bool               // subscribers may have missed the suspects
	delayed    fsm.OutdatedValues // see Owe
	conflicts  []string
}

// NewCopy returns a copy between two places of a device's session.
func NewCopy(tables *fsm.Tables, o fsm.SessionOwner, from, to fsm.Place, subscriptions []fsm.Subscription) *Copy {
	topo, session := tables.Topology(), tables.StoredSession(o.Key, o.Tenant)
	c := &Copy{
		From: from, To: to, Sources: []fsm.Place{from}, tables: tables, key: o.Key, templates: topo.DeviceTopics(),
		filters: listFilters(topo, o.Key), arriving: !topo.SharesSessions(session.At, to), marks: map[string]string{},
	}
	for _, s := range subscriptions {
		if c.subscribed = append(c.subscribed, s.Filter); c.isInScope(s.Filter) {
			c.exact = append(c.exact, s.Filter)
		}
	}
	c.fromLast = c.arriving || len(session.Left) > 0 && session.Left[len(session.Left)-1].Place == from
	for _, left := range slices.Backward(session.Left) {
		switch {
		case topo.SharesSessions(left.Place, to):
			c.returning, c.unmerged = true, !left.Retained.Complete()
			c.Queues = c.arriving && left.Outcome.Waiting()
		case left.Place != from && !left.Retained.Complete() && topo.CanCopyRetained(left, to) &&
			topo.ClusterByID(left.Cluster).ReachesRetained():
			c.Sources = append(c.Sources, left.Place)
		}
	}
	if i := topo.FindFailedCopy(&session); i >= 0 {
		c.hid, c.owed = fsm.OutdatedValues(session.Left[i].Outdated), c.arriving
	}
	if !c.arriving {
		c.suspects = c.hid
	} else if c.returning {
		c.suspects = fsm.AllOutdated // until the target has been read
	}
	c.hideSuspects()
	return c
}

// listFilters returns the filters for the device topics of a key.
func listFilters(topo *fsm.Topology, key fsm.DeviceKey) (filters []string) {
	for _, template := range topo.DeviceTopics() {
		if filter, ok := template.Filter(key); ok && (filter[0] != '$' || template[0] == '$') {
			filters = append(filters, filter)
		}
	}
	return filters
}

// NoteSwitch says that new values may appear at the target from now on. Any goroutine may call it.
func (c *Copy) NoteSwitch() { c.switched.Store(true) }

// IsWriting reports whether a run has read its sources and has yet to end. A value that the device published now could
// be overwritten. Any goroutine may call it.
func (c *Copy) IsWriting() bool { return c.writing.Load() }

// Outdated returns the values at the target that subscribers must not get, and whether the copy is unfinished. Any
// goroutine may call it.
func (c *Copy) Outdated() (values fsm.OutdatedValues, unfinished bool) {
	if p := c.outdated.Load(); p != nil {
		return *p, true
	}
	return "", false
}

// HasWritten reports whether a run may have stored a value at the target. Any goroutine may call it.
func (c *Copy) HasWritten() bool { return c.wrote.Load() }

func (c *Copy) hideSuspects() {
	values := c.suspects
	c.outdated.Store(&values)
}

// HasChannels reports whether both places can be reached.
func (c *Copy) HasChannels() bool {
	topo := c.tables.Topology()
	return topo.ClusterByID(c.From.Cluster).ReachesRetained() && topo.ClusterByID(c.To.Cluster).ReachesRetained()
}

// Run makes one attempt.
func (c *Copy) Run(ctx context.Context, brokers Brokers) Report {
	r := &run{Copy: c, brokers: brokers}
	err := r.mergeSources(ctx)
	slices.Sort(r.unlisted)
	r.unlisted = slices.Compact(r.unlisted)
	conflicts := slices.Concat(c.conflicts, r.stayed)
	report := Report{
		Outcome: fsm.RetainedCopied, Conflicts: conflicts[:min(len(conflicts), maxReported)],
		Unlisted: r.unlisted[:min(len(r.unlisted), maxReported)], Dropped: errors.Is(err, errNotStored) || r.dropped,
	}
	rest := fsm.RetainedTooLarge
	if err != nil && !errors.Is(err, errTooLarge) {
		if len(r.sources) == 0 && c.arriving {
			c.suspects = c.suspects.Join(c.hid) // the source still has these, and a later run must not trust them
		}
		rest, report.Err, report.Failed, report.Outdated = fsm.RetainedFailed, err, r.asked, []byte(c.suspects)
	}
	for i := range c.Sources {
		outcome := fsm.RetainedCopied
		switch {
		case i >= len(r.sources) && err != nil:
			outcome = rest
		case i < len(r.sources) && (r.unreadable || len(r.sources[i].Unlisted)+len(r.sources[i].hidden) > 0):
			outcome = fsm.RetainedUnlisted
		case len(conflicts) > 0:
			outcome = fsm.RetainedConflict
		}
		report.Outcomes, report.Outcome = append(report.Outcomes, outcome), max(report.Outcome, outcome)
	}
	if c.wasHidden = c.wasHidden || c.switched.Load() || report.Err != nil; report.Err == nil {
		c.outdated.Store(nil)
	} else {
		c.hideSuspects()
	}
	return report
}

// OwesValues reports whether the finished copy has found values to be current that subscribers may have missed.
func (c *Copy) OwesValues() bool { return c.owed || c.wasHidden && c.suspects != "" || c.delayed != "" }

// Owe adds values that a gateway has kept from the device. Call it between runs.
func (c *Copy) Owe(values fsm.OutdatedValues) { c.delayed = c.delayed.Join(values) }

// SendOwedValues sends these values as live messages. Call it once no gateway hides them any more.
func (c *Copy) SendOwedValues(ctx context.Context, brokers Brokers) error {
	target, err := c.readHolding(ctx, brokers, c.To, listKeys(c.record.Topics))
	if err != nil {
		return err
	}
	r := Request{live: true}
	for _, topic := range target.listTopics() {
		m := target.Messages[topic]
		if c.wasHidden && c.suspects.Hides(topic, m.Payload) || c.owed && matchesAny(c.subscribed, topic) ||
			c.delayed.Hides(topic, m.Payload) {
			r.Publish = append(r.Publish, m)
		}
	}
	if _, err = brokers.Exchange(ctx, c.To, r); err == nil {
		c.owed, c.suspects, c.delayed = false, "", ""
	}
	return err
}

func (c *Copy) noteConflict(topic string) {
	if len(c.conflicts) < maxReported && !slices.Contains(c.conflicts, topic) {
		c.conflicts = append(c.conflicts, topic)
	}
}

// fitsOtherDevice reports whether a topic is among those of another recorded device. The topics of the key "a" include
// those of "a/b".
func (c *Copy) fitsOtherDevice(topic string) bool {
	for _, template := range c.templates {
		for key := range template.Keys(topic) {
			if _, recorded := c.tables.Device(key); recorded && key != c.key {
				return true
			}
		}
	}
	return false
}

func hasWildcard(filter string) bool { return strings.ContainsAny(filter, "+#") }

func isExact(filter string) bool { return !hasWildcard(filter) }

func matchesAny(filters []string, topic string) bool {
	return slices.ContainsFunc(filters, func(filter string) bool { return packet.Matches(filter, topic) })
}
