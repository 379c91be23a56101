package application

import (
	"hash/crc32"
	"hash/maphash"
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// Brokers send a leg one copy for each matching filter, and an application of MQTT 3.1.1 cannot tell those apart. So the
// leg gives each filter a subscription identifier, and counts the copies of each. Equal messages are normal: the count
// keeps them all, because each filter brings every one of them.

// maxTallied bounds the messages of a tally. Beyond it the tally starts again, which can let a copy through.
const maxTallied = 1 << 16

// tally counts how often each of several sources has brought the same message.
type tally struct {
	seed     maphash.Seed
	messages map[uint64][]sourceCount
}

type sourceCount struct {
	source uint64
	count  int
}

// hash returns the key of a message. It must be called before count.
func (t *tally) hash(p *packet.Publish) uint64 {
	if t.messages == nil || len(t.messages) >= maxTallied {
		*t = tally{maphash.MakeSeed(), map[uint64][]sourceCount{}}
	}
	return hashContent(t.seed, p) + uint64(p.QoS)
}

// count notes one copy that stands for some of all sources. It reports whether another source has brought it already.
func (t *tally) count(key uint64, some []uint64, all int) (repeated bool) {
	counts, most := t.messages[key], 0
	for _, c := range counts {
		most = max(most, c.count)
	}
	repeated = true
	for _, source := range some {
		i := slices.IndexFunc(counts, func(c sourceCount) bool { return c.source == source })
		if i < 0 {
			i, counts = len(counts), append(counts, sourceCount{source: source})
		}
		counts[i].count++
		repeated = repeated && counts[i].count <= most
	}
	t.messages[key] = counts
	if len(counts) == all && !slices.ContainsFunc(counts, func(c sourceCount) bool { return c.count != counts[0].count }) {
		delete(t.messages, key)
	}
	return repeated
}

// resetTallies forgets the counts before the filters change. The caller holds s.mu.
func (s *session) resetTallies() {
	s.inbound.retained, s.inbound.newest = tally{}, nil
	for _, l := range s.legs {
		if l.link != nil {
			l.link.overlaps = tally{}
		}
	}
}

// chooseSubscriptionID returns the identifier of a filter at the brokers, 0 for none. It is the same on every gateway.
func (s *session) chooseSubscriptionID(f fsm.ApplicationFilter) uint32 {
	if _, shared := packet.CutShare(f.Filter); shared || s.connect.Version == mqtt.V5 {
		return f.Identifier
	}
	return 1 + crc32.ChecksumIEEE([]byte(f.Filter))%mqtt.MaxRemainingLength
}

// isOverlap reports whether a message is a copy for one filter, and another filter brings it too. The caller holds the
// session's lock.
func (k *link) isOverlap(p *packet.Publish) bool {
	s := k.session
	// Each SUBSCRIBE gets the retained messages anew. For a bridge, live ones have the flag too.
	if s.connect.Version == mqtt.V5 || len(s.subs.filters) < 2 || p.Retain && !s.connect.Bridge {
		return false
	}
	var room [4]uint64
	var matching [2]int // by QoS
	named, namedQoS := room[:0], byte(0)
	for f := range s.subs.match(string(p.Topic)) {
		_, shared := packet.CutShare(f.Filter)
		if _, denied := k.denied[f.Filter]; shared || denied {
			continue
		}
		matching[min(f.QoS, 1)]++
		if id := s.chooseSubscriptionID(f); p.HasSubscriptionID(id) {
			named, namedQoS = append(named, uint64(id)), max(namedQoS, min(f.QoS, 1))
		}
	}
	if len(named) == 0 || matching[0]+matching[1] < 2 {
		return false
	}
	// The highest QoS counts [MQTT-3.3.4-2], once the broker is known to have that filter.
	if namedQoS == 0 && matching[1] > 0 && k.leg.subscribed {
		return true
	}
	return k.overlaps.count(k.overlaps.hash(p), named, matching[namedQoS])
}
