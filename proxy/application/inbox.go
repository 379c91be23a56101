package application

import (
	"fmt"

	"github.com/turnout-mqtt/turnout/proxy/application/packet"
)

// A link stops reading while the inboxes of its session are full. But the broker's PUBACKs and SUBACKs stand behind its
// messages, and the application may wait for one of them before it acknowledges anything [MQTT-4.9.0-3]. So a link that
// awaits an answer reads on: first into a reserve that all sessions share, and then by shedding messages.

// defaultReserve is the size of that reserve, if the memory budget has room for it.
const defaultReserve = 128 << 20

// chargeInbox counts the memory of waiting messages. The caller holds the session's lock.
func (l *leg) chargeInbox(cost int) {
	in := &l.session.inbound
	before := in.countReserved()
	l.inboxBytes += cost
	in.bytes += cost
	if now := in.countReserved(); now != before {
		l.session.srv.reserve.Add(before - now)
	}
	if cost < 0 && (in.bytes < queueBytes*7/8 || l.inboxBytes == 0) {
		in.room.Broadcast()
	}
}

// countReserved returns what the session has taken from the reserve.
func (in *deliveries) countReserved() int64 { return int64(max(0, in.bytes-queueBytes)) }

// awaitRoom waits until a message may enter the inbox. It returns false if the link must shed it instead. The caller
// holds the session's lock.
func (k *link) awaitRoom(h packet.Header, cost int) bool {
	s, l := k.session, k.leg
	if k.shedding && h.QoS() > 0 { // it must not overtake the first one
		return false
	}
	// A small allowance keeps a quiet leg going while busy ones have used up the memory.
	for s.isQueueFull(s.inbound.bytes) && l.inboxBytes+cost > bufferBytes && !k.out.closed {
		// While the outbox is full, the application only has to read.
		if len(k.inFlight)+len(k.requests) > 0 && s.accepted && !s.out.isFull() {
			if s.inbound.bytes < queueBytes || s.srv.reserve.Load() >= int64(cost) {
				return true
			}
			// Retained messages wait for the end of a request, which has a time limit. Shedding would lose them.
			if !s.subs.changing && (h.QoS() == 0 || k.canResume()) {
				return false
			}
		}
		k.paused = true
		s.inbound.room.Wait()
		k.paused = false
		k.progress++
	}
	return true
}

// wakeIfPaused lets a link check whether it must read on. The caller holds the session's lock.
func (k *link) wakeIfPaused() {
	if k.paused {
		k.session.inbound.room.Broadcast()
	}
}

// canResume reports whether the leg's next link would get this one's unacknowledged messages.
func (k *link) canResume() bool {
	granted := k.offers.SessionExpiryInterval
	return k.session.expiry > 0 && (granted == nil || *granted > 0) && !k.leg.retired
}

// shedPublish passes over a message for which there is no memory. The broker keeps it if it has QoS 1, and watchPlace
// replaces the link to get it again. The caller holds the session's lock.
func (k *link) shedPublish(h packet.Header) error {
	p, err := k.skipPublish(h)
	if k.shedding = k.shedding || p.QoS > 0; err == nil && p.QoS == 0 {
		text := fmt.Sprintf("dropped a message with QoS 0 on %.128q: the application is too far behind", p.Topic)
		k.noteDrop(reasonOverflow, text)
	}
	return err
}
