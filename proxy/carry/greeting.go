package carry

import (
	"slices"

	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// mayGreet reports whether Session Present is known, or the device has waited long enough for its CONNACK.
func (t *transfer) mayGreet() bool {
	waits := &t.carrier.timing
	switch {
	case t.refused:
		return true
	case t.subscribed.IsZero():
		if t.targetLate.IsZero() && t.hasPassed(waits.slow, t.prepared) {
			t.targetLate = t.loop.Now() // the gateway itself may have stalled, with the SUBACKs in its socket
		}
		return t.hasPassed(waits.greeting, t.targetLate) || !t.prepared.IsZero() && t.layer.target.isFull()
	}
	// Nothing is fetched for a clean start, so what gateways publish at the old place meanwhile would be lost.
	if t.connect.CleanStart && t.diverted && !t.isSessionAt(t.arrival.At) {
		return t.hasPassed(waits.slow, t.subscribed)
	}
	// A device without a session subscribes at once, and from its SUBACK on the target must get its messages.
	return !t.switching || len(t.restore.granted) > 0 || t.restore.inPlace || t.hasPassed(waits.greeting, t.subscribed)
}

// isSessionPresent reports whether the device has its subscriptions at the target, and will get its queue.
func (t *transfer) isSessionPresent() bool {
	if t.connect.CleanStart || t.connect.Version == mqtt.V31 || t.refused || t.lacksSubscriptions() {
		return false
	}
	hasQueue := slices.ContainsFunc(t.sources, func(s *source) bool { return !s.absent })
	return t.resumed || len(t.restore.waiting) == 0 && hasQueue
}

// lacksSubscriptions reports whether the device must subscribe again, although it may have had a session. That includes
// a session at the target that was begun by another login, which the old broker refused.
func (t *transfer) lacksSubscriptions() bool {
	return !t.restore.complete || t.restore.denied || t.guessed && t.holder != nil && t.holder.isUnheard() ||
		slices.ContainsFunc(t.sources, func(s *source) bool { return s.refusedBefore && s.accepted })
}

// hasBeenTold reports whether the device has received Session Present 0, and has had time to subscribe. A CONNACK that
// was sent proves nothing, because the device may have stopped waiting for it.
func (t *transfer) hasBeenTold() bool {
	waits := &t.carrier.timing
	if t.layer.isGone() {
		return t.layer.heard
	}
	return t.hasPassed(waits.settle, t.greeted) && (t.layer.heard || t.hasPassed(waits.ack, t.greeted) || t.isOverdue())
}
