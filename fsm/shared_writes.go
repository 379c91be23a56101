package fsm

import (
	"math"
	"slices"
	"strings"
)

// MaxSharedWritesBytes bounds the sizes of the writes of one shared topic. It also keeps their number within maxArrayElements.
const MaxSharedWritesBytes = 4 << 20

// SharedWrite describes the latest retained message on a shared topic, while a broker is away or has yet to get it. It
// has no payload: a gateway reads that from a broker.
type SharedWrite struct {
	Topic   string `cbor:"1,keyasint"`
	Origin  Leg    `cbor:"2,keyasint"`
	Micros  int64  `cbor:"3,keyasint,omitempty"` // when a gateway had it, in Unix microseconds
	Sum     uint32 `cbor:"4,keyasint,omitempty"` // CRC-32 (IEEE) of the payload
	Deletes bool   `cbor:"5,keyasint,omitempty"`
	// Misses are the brokers that lack the message. Without any, later values from the same origin are not recorded.
	Misses []SharedMiss `cbor:"6,keyasint,omitempty"`
}

// SharedMiss says that a broker has missed or refused a [SharedWrite].
type SharedMiss struct {
	Leg     Leg    `cbor:"1,keyasint"`
	Former  uint32 `cbor:"2,keyasint,omitempty"` // checksum of the value that it has instead; 0 if that is unknown
	Unheard bool   `cbor:"3,keyasint,omitempty"` // the topic's device had its session there, so it has missed the message too
	// Wins says that Former proves nothing, and the message counts as newer than any value there, as it does against a queued one.
	Wins bool `cbor:"4,keyasint,omitempty"`
}

// Size is at least the length of the encoded write. It is 0 for nil.
func (w *SharedWrite) Size() int {
	if w == nil {
		return 0
	}
	return 64 + len(w.Topic) + 32*len(w.Misses)
}

// Valid reports whether the tables can store the write.
func (w *SharedWrite) Valid() bool {
	return w != nil && w.Topic != "" && validMQTTString(w.Topic, math.MaxUint16) && len(w.Misses) <= MaxShareMembers
}

// SharedWrites are immutable, and sorted by topic.
type SharedWrites []*SharedWrite

// Find returns the write on a topic, or nil.
func (ws SharedWrites) Find(topic string) *SharedWrite {
	if i, found := ws.search(topic); found {
		return ws[i]
	}
	return nil
}

func (ws SharedWrites) search(topic string) (int, bool) {
	return slices.BinarySearchFunc(ws, topic, func(w *SharedWrite, topic string) int { return strings.Compare(w.Topic, topic) })
}

// Size is the sum of their sizes.
func (ws SharedWrites) Size() (size int) {
	for _, w := range ws {
		size += w.Size()
	}
	return size
}

func (ws SharedWrites) validate() error {
	for i, w := range ws {
		if !w.Valid() {
			return invalid("writes", "each needs an MQTT topic, and at most %d misses", MaxShareMembers)
		}
		if i > 0 && ws[i-1].Topic >= w.Topic {
			return invalid("writes", "must be sorted by topic, and no topic may occur twice")
		}
	}
	return ws.checkSize()
}

func (ws SharedWrites) checkSize() error {
	if ws.Size() > MaxSharedWritesBytes {
		return invalid("writes", "at most %d bytes for one shared topic", MaxSharedWritesBytes)
	}
	return nil
}

// update returns a list without the settled topics, and with the added writes.
func (ws SharedWrites) update(added SharedWrites, settled []string) (next SharedWrites) {
	if len(added)+len(settled) == 0 {
		return ws
	}
	rest := slices.Clone(ws)
	for _, topic := range settled {
		if i, found := ws.search(topic); found {
			rest[i] = nil
		}
	}
	rest = slices.DeleteFunc(rest, func(w *SharedWrite) bool { return w == nil })
	next = slices.Grow(next, len(rest)+len(added))
	for _, w := range added {
		i, replaces := rest.search(w.Topic)
		if next = append(append(next, rest[:i]...), w); replaces {
			i++
		}
		rest = rest[i:]
	}
	return append(next, rest...)
}
