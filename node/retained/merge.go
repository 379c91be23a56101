package retained

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// slowSource is how long the sources may take before the target gets its record anyway. Without one, another gateway
// could not tell the values from before and after the switch apart.
const slowSource = 500 * time.Millisecond

// run is one attempt of a Copy.
type run struct {
	*Copy
	brokers Brokers
	target  *holding
	sources []*holding // those of Sources that are merged
	asked   fsm.Place  // the broker of the last error

	unlisted   []string
	stayed     []string // shared topics and filters
	unreadable bool     // the channel may not read a copy back
	dropped    bool     // the record or a shared value was not stored
	deferred   bool     // see Copy.Queues
}

// choice is the latest change of a topic among all brokers.
type choice struct {
	version
	message Message
	source  int // index of the broker that has it; -1 for the target
}

func listKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

func (r *run) mergeSources(ctx context.Context) error {
	if len(r.filters) == 0 {
		return nil
	}
	// The target comes first: its values must be known as old even if no source answers.
	if err := r.readTarget(ctx, nil); err != nil {
		return err
	}
	if r.TargetRead != nil {
		r.TargetRead()
	}
	sources, failure := r.readSources(ctx)
	if len(sources) > 0 {
		r.writing.Store(true)
		defer r.writing.Store(false)
		if err := r.applyLatest(ctx, sources); err != nil {
			r.sources = nil
			return err
		}
	}
	if len(r.record.Topics) > 0 || r.target.stored.Payload != "" || failure != nil || r.deferred {
		r.storeRecord(ctx)
	}
	if failure != nil {
		r.asked = r.Sources[len(sources)]
	}
	for i, h := range sources {
		if err := r.copyShared(ctx, h.place); err != nil {
			r.sources = r.sources[:min(len(r.sources), i)]
			if failure == nil && !r.deferred { // a deferred copy runs again anyway
				r.asked, failure = h.place, err
			}
			break
		}
	}
	if failure == nil && r.deferred {
		return ErrDeferred
	}
	return failure
}

// readSources stops at the first broker that fails, because its changes may outdate the values of the earlier ones.
func (r *run) readSources(ctx context.Context) (sources []*holding, err error) {
	done, known := make(chan struct{}), r.target.listTopics()
	go func() {
		defer close(done)
		for _, place := range r.Sources {
			var h *holding
			if h, err = r.readSource(ctx, place, known); err != nil {
				return
			}
			sources = append(sources, h)
		}
	}()
	select {
	case <-done:
	case <-time.After(slowSource):
		r.storeRecord(ctx)
		<-done
	}
	return sources, err
}

func (r *run) readSource(ctx context.Context, at fsm.Place, known []string) (*holding, error) {
	h, err := r.readHolding(ctx, r.brokers, at, known)
	if err != nil {
		return nil, err
	}
	return h, r.checkReading(ctx, h, h.lacksAny(h.record))
}

// applyLatest gives the target the latest change of each topic.
func (r *run) applyLatest(ctx context.Context, sources []*holding) error {
	var known []string
	for _, h := range sources {
		known = append(known, h.listTopics()...)
		r.outlast(h.record)
		r.unlisted = slices.Concat(r.unlisted, h.Unlisted, h.hidden)
	}
	defer r.recordSources(ctx, sources)()
	if r.switched.Load() || len(r.target.Unlisted) > 0 {
		if err := r.readTarget(ctx, known); err != nil {
			return err
		}
	}
	choices := r.chooseLatest(sources)
	r.sources = sources
	var writes []Message
	for _, topic := range listKeys(choices) {
		c := choices[topic]
		switch old, exists := r.target.Messages[topic]; {
		case c.source < 0:
		case old.Payload == c.message.Payload:
		case exists && r.fitsOtherDevice(topic):
			r.noteConflict(topic)
			delete(choices, topic)
		case len(sources) < len(r.Sources) && r.isDoubtful(c, sources[c.source]):
			// The value waits at its broker, and that counts as unfinished too.
			r.sources, r.suspects = r.sources[:min(len(r.sources), c.source)], r.suspects.With(topic, c.message.Payload)
			delete(choices, topic)
		case r.Queues && matchesAny(r.subscribed, topic):
			r.sources, r.deferred = nil, true
			delete(choices, topic)
		default:
			if writes = append(writes, c.message); exists && r.record.Topics[topic].Stay == foreign {
				r.noteConflict(topic)
			}
		}
	}
	return r.writeChoices(ctx, choices, writes)
}

// outlast makes the stay at the target later than all that a source knows. It may not be so if clocks differ, or if no
// copy has recorded the device's arrival. The changes that the source does not know are from the present stay.
func (r *run) outlast(source record) {
	old := r.record.Stay
	if old > source.findLatest() {
		return
	}
	r.record.Stay = source.findLatest() + 2 // leaves room for a source without a record
	for topic, v := range r.record.Topics {
		if v.Stay == old && v != source.Topics[topic] {
			r.record.Topics[topic] = version{v.Digest, r.record.Stay, v.Count}
		}
	}
}

// recordSources brings the records of the sources up to date, and returns a function that waits for the writes. The
// device may give up this connection and stay at its source, where further changes must then count as later ones.
func (r *run) recordSources(ctx context.Context, sources []*holding) (wait func()) {
	var writing sync.WaitGroup
	for i, h := range sources {
		if h.record.Stay == 0 { // the device's first broker, or one that has lost its state
			if h.record.Stay = firstStay; i == 0 && r.fromLast && !(r.arriving && r.hid == fsm.AllOutdated) {
				h.record.Stay = r.record.Stay - 1
			}
		}
		versions := h.listVersions(h.record, h.record.Stay)
		if i == 0 && r.arriving && r.hid != fsm.AllOutdated {
			h.followTwins(versions, r.record)
			// If the tables know the device's stay at the target, a copy followed it, and the source has lost that record.
			if !r.returning && h.record.Stay < r.earlier {
				h.dateNewValues(versions, r.record.Stay-1)
			}
		}
		if maps.Equal(versions, parseRecord(h.stored.Payload).Topics) {
			continue
		}
		if h.record.Topics = versions; !h.denied {
			write := Request{Publish: append([]Message{h.record.encode(r.key)}, h.listMarkDeletions()...)}
			writing.Go(func() { _, _ = r.brokers.Exchange(ctx, h.place, write) }) // without it, less is deleted
		}
	}
	return writing.Wait
}

// chooseLatest also looks at the target's values from an earlier stay. Those that a source confirms need no hiding, and
// one that stays without a confirmation is a conflict: the source may have lost a newer value.
func (r *run) chooseLatest(sources []*holding) map[string]choice {
	choices, confirmed := map[string]choice{}, map[string]bool{}
	for topic, v := range r.record.Topics {
		choices[topic] = choice{v, r.target.Messages[topic], -1}
	}
	for i, h := range sources {
		for topic, v := range h.record.Topics {
			m, exists := h.Messages[topic]
			if !exists && v.Digest != 0 {
				continue // the channel cannot see it
			}
			best, known := choices[topic]
			if own := r.target.Messages[topic]; m.Payload != own.Payload && r.hasMissed(h.place, topic, own.Payload) {
				choices[topic], confirmed[topic] = choice{v.change(digestPayload(own.Payload), r.record.Stay), own, -1}, true
				continue
			}
			confirmed[topic] = confirmed[topic] || best.Digest == v.Digest && !r.isDoubtful(choice{v, m, i}, h)
			// Within one stay, the broker of that stay has the last word.
			order := v.compare(best.version)
			if !known || order > 0 || order == 0 && v.Stay == h.record.Stay || best.Digest != v.Digest && r.hasCrossed(topic, best, h) {
				if !exists {
					m = Message{Topic: topic, QoS: 1}
				}
				choices[topic] = choice{v, m, i}
			}
		}
	}
	var suspects fsm.OutdatedValues
	for _, topic := range r.target.listTopics() {
		if c := choices[topic]; !confirmed[topic] && r.suspects.Hides(topic, r.target.Messages[topic].Payload) {
			suspects = suspects.With(topic, r.target.Messages[topic].Payload)
			if c.source < 0 && c.Stay < r.record.Stay && r.arriving && !r.unmerged && len(r.Sources) == 1 {
				r.noteConflict(topic)
			}
		}
	}
	if !r.wasHidden && !r.switched.Load() {
		r.suspects = suspects
	}
	return choices
}

// isDoubtful reports whether gateways hide a value at its own broker, because an earlier one has not been read.
func (r *run) isDoubtful(c choice, source *holding) bool {
	// If all its values are hidden, the source has no record of the device's last arrival.
	isOld := c.Stay < source.record.Stay || c.Stay == source.record.Stay && r.hid == fsm.AllOutdated
	return isOld && r.hid.Hides(c.message.Topic, c.message.Payload)
}

// writeChoices makes the writes, and records the choices that the target has afterwards.
func (r *run) writeChoices(ctx context.Context, choices map[string]choice, writes []Message) error {
	if r.asked = r.To; len(writes) > 0 {
		r.wrote.Store(true)
	}
	result, err := storeMessages(ctx, r.brokers, r.To, writes, r.target.Messages)
	if err != nil {
		return err
	}
	r.unlisted, r.unreadable = append(r.unlisted, result.unreadable...), len(result.unreadable) > 0
	for _, topic := range result.overtaken {
		r.noteConflict(topic)
	}
	missed := slices.Concat(result.dropped, result.unreadable, result.overtaken)
	for topic, c := range choices {
		if !slices.Contains(missed, topic) {
			r.record.Topics[topic] = c.version
		}
	}
	if len(result.dropped) > 0 {
		return fmt.Errorf("store %.200q: %w", result.dropped[0], errNotStored)
	}
	return nil
}

// storeRecord does not fail the copy: without a record, nothing is deleted. It removes the marks that the record covers.
func (r *run) storeRecord(ctx context.Context) {
	next, old := r.record.encode(r.key), r.target.stored
	if r.target.denied {
		return
	}
	if next.Payload != old.Payload {
		result, err := storeMessages(ctx, r.brokers, r.To, []Message{next}, map[string]Message{next.Topic: old})
		if r.dropped = len(result.dropped) > 0; err != nil || r.dropped {
			return
		}
		r.target.stored = next
	}
	if deletions := r.target.listMarkDeletions(); len(deletions) > 0 {
		clear(r.target.marks)
		_, _ = r.brokers.Exchange(ctx, r.To, Request{Publish: deletions}) // the next copy finds a mark that is left
	}
}
