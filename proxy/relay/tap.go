package relay

import "github.com/turnout-mqtt/turnout/proxy/mqtt"

// Tap watches the subscriptions of one session.
type Tap interface {
	// Observe gets each chunk with bytes of a SUBSCRIBE, an UNSUBSCRIBE or their answers, on the session's loop and
	// before the chunk is passed on. f stands at the beginning of the chunk, which Observe must not keep.
	Observe(direction int, f mqtt.Framer, chunk []byte)
}

// WithTap returns a tally for one session. It counts into t and calls tap. The counts show which chunks concern the
// tap, so no packet is parsed twice, and sessions without a tap need no field for it.
func (t *Tally) WithTap(tap Tap) *Tally { return &Tally{slots: t.slots, tap: tap} }

func (t *Tally) feedTapped(s *slot, direction int, f *mqtt.Framer, chunk []byte) uint64 {
	start, counts := *f, &s.counts[direction]
	s.mu.Lock()
	before, published := sumSubscriptionBytes(counts), counts.Packets[mqtt.PUBLISH]
	f.Feed(chunk, counts)
	found, messages := sumSubscriptionBytes(counts) != before, counts.Packets[mqtt.PUBLISH]-published
	s.mu.Unlock()
	if t.mirror != nil {
		t.mirror.Observe(direction, start, chunk)
	}
	if found && t.tap != nil {
		t.tap.Observe(direction, start, chunk)
	}
	return messages
}

func sumSubscriptionBytes(n *mqtt.Counts) uint64 {
	return n.Bytes[mqtt.SUBSCRIBE] + n.Bytes[mqtt.SUBACK] + n.Bytes[mqtt.UNSUBSCRIBE] + n.Bytes[mqtt.UNSUBACK]
}
