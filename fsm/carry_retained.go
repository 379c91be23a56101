package fsm

import (
	"encoding/binary"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// OutdatedValues names the retained messages of a device that a broker kept from an earlier stay, while the broker with
// the newer values cannot be read. Gateways hide them from devices and applications. It is the content of
// LeftPlace.Outdated: four bytes of a digest for each value.
type OutdatedValues string

// AllOutdated stands for all values of the device, if the broker could not be listed before the switch.
const AllOutdated OutdatedValues = "*"

const (
	digestBytes = 4
	// digestedBytes of a payload count, because a gateway must decide before it has received a long message.
	digestedBytes = 32 << 10
)

func digestValue(topic, payload string) OutdatedValues {
	payload = payload[:min(len(payload), digestedBytes)]
	return OutdatedValues(binary.BigEndian.AppendUint32(nil, uint32(xxhash.Sum64String(topic+"\x00"+payload))))
}

// With returns the list with one more value. A full list hides all values.
func (o OutdatedValues) With(topic, payload string) OutdatedValues {
	return o.Join(digestValue(topic, payload))
}

// Join returns the list with the digests of another one, as far as they fit.
func (o OutdatedValues) Join(other OutdatedValues) OutdatedValues {
	for ; o != AllOutdated && len(other) >= digestBytes && len(o) < MaxOutdatedBytes; other = other[digestBytes:] {
		if !o.has(other[:digestBytes]) {
			o += other[:digestBytes]
		}
	}
	return o
}

func (o OutdatedValues) has(digest OutdatedValues) bool {
	for ; len(o) >= digestBytes; o = o[digestBytes:] {
		if o[:digestBytes] == digest {
			return true
		}
	}
	return false
}

// Names reports whether a value is known to be from before the switch.
func (o OutdatedValues) Names(topic, payload string) bool {
	return o == AllOutdated || o.has(digestValue(topic, payload))
}

// Hides reports whether a value may be from before the switch.
func (o OutdatedValues) Hides(topic, payload string) bool {
	return o != "" && payload != "" && (len(o) >= MaxOutdatedBytes || o.Names(topic, payload))
}

// Complete reports whether the next place has got all of the device's own retained messages.
func (o RetainedOutcome) Complete() bool { return o == RetainedCopied || o == RetainedConflict }

// CanCopyRetained reports whether the retained messages at a former place may still follow the device to at.
func (t *Topology) CanCopyRetained(l LeftPlace, at Place) bool {
	return l.Outcome != CarryAbandoned && l.Outcome != CarryRefused && t.canCarry(l.Place, at.Cluster)
}

// FindFailedCopy returns the index in s.Left of the newest place whose retained messages are still expected after a
// failed copy, or -1.
func (t *Topology) FindFailedCopy(s *StoredSession) int {
	for i, l := range slices.Backward(s.Left) {
		if l.Retained == RetainedFailed && l.Outcome != CarryAbandoned && t.canCarry(l.Place, s.At.Cluster) {
			return i
		}
	}
	return -1
}

// IsTopicOf reports whether a topic is among the device topics of a key.
func (t *Topology) IsTopicOf(key DeviceKey, topic string) bool {
	for _, template := range t.DeviceTopics() {
		for candidate := range template.Keys(topic) {
			if candidate == key {
				return true
			}
		}
	}
	return false
}

// sumUpRetained returns the outcome of the last copy, unless an earlier place still has values that did not follow.
func (s *StoredSession) sumUpRetained(last RetainedOutcome) RetainedOutcome {
	for _, l := range s.Left {
		if last.Complete() && !l.Retained.Complete() && (l.Retained != 0 || l.Outcome.Waiting()) {
			return l.Retained
		}
	}
	return last
}

// noteCopies makes a broker a former place if it has got copies for a session that then did not come. Gateways hide its
// values from then on. It counts as the oldest place, because the device has left no messages there.
func (t *Topology) noteCopies(s *StoredSession, at Place) {
	isThere := func(l LeftPlace) bool { return t.SharesSessions(l.Place, at) }
	if t.byID[at.Cluster] == nil || !t.knowsPlace(at) || s.At.Cluster == 0 || t.SharesSessions(s.At, at) ||
		len(s.Left) >= MaxLeftPlaces || slices.ContainsFunc(s.Left, isThere) {
		return
	}
	s.Left = slices.Insert(s.Left, 0, LeftPlace{Place: at, Outcome: CarryNoSession, Retained: RetainedCopied})
}
