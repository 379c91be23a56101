package carry

import (
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// overlap keeps QoS 0 messages on shared group topics from arriving twice. Both brokers send them during a transfer. Either
// may lack one, so mixing the two streams would also change the order. Once a source sends a message that the target has
// sent too, it has reached the present, and the target alone delivers that topic. The zero value is ready.
type overlap struct {
	atTarget map[messageHash]bool
	reached  map[sourceTopic]bool
}

type messageHash struct{ topic, payload uint64 }

type sourceTopic struct {
	source *feed
	topic  uint64
}

// hashGroupMessage returns false for all packets that overlap leaves alone.
func (t *transfer) hashGroupMessage(p piece) (messageHash, bool) {
	topo := t.carrier.tables.Topology()
	if len(topo.SharedTopics) == 0 || p.kind != mqtt.PUBLISH || p.qos > 0 || p.more || isRetained(p) || t.isOwnMessage(p) {
		return messageHash{}, false
	}
	topic, payload := mqtt.ParseMessage(p.data, t.connect.Version)
	joinsAll := func(shared *fsm.SharedTopic) bool {
		isOutside := func(s *source) bool { return !topo.Joins(shared, fsm.Leg{Cluster: s.place.Cluster}) }
		return shared.Stopped == "" && fsm.FiltersOverlap(string(topic), shared.Filter) &&
			topo.Joins(shared, fsm.Leg{Cluster: t.arrival.At.Cluster}) && !slices.ContainsFunc(t.sources, isOutside)
	}
	hash := messageHash{xxhash.Sum64(topic), xxhash.Sum64(payload)}
	return hash, len(topic) > 0 && slices.ContainsFunc(topo.SharedTopics, joinsAll)
}

// noteOverlap sees each packet of the target.
func (l *layer) noteOverlap(p piece) {
	if hash, ok := l.t.hashGroupMessage(p); ok && len(l.overlap.atTarget) < maxNotedTopics {
		if l.overlap.atTarget == nil {
			l.overlap = overlap{map[messageHash]bool{}, map[sourceTopic]bool{}}
		}
		l.overlap.atTarget[hash] = true
	}
}

// skipOverlap reports whether a source's packet is left to the target.
func (l *layer) skipOverlap(f *feed, p piece) bool {
	if f == &l.target || l.overlap.atTarget == nil {
		return false
	}
	hash, ok := l.t.hashGroupMessage(p)
	stream := sourceTopic{f, hash.topic}
	if ok && l.overlap.atTarget[hash] {
		l.overlap.reached[stream] = true
	}
	return ok && l.overlap.reached[stream]
}
