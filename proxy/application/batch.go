package application

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// maxHolds bounds how many hold times a batch waits for a broker that is busy rather than silent.
const maxHolds = 6

// batch is one attempt to send the messages of a lane. Except for await, its methods need the session's lock.
type batch struct {
	session   *session
	transfers []*transfer
	open      int
	done      chan struct{} // closed when open reaches 0
}

// transfer is one message on one link.
type transfer struct {
	batch    *batch
	link     *link
	message  *message // nil once settled
	progress uint64   // of the link, at the last look
}

func (b *batch) addMessage(m *message, legs []*leg) {
	before := len(b.transfers)
	m.orderCopies(legs)
	for _, l := range legs {
		switch {
		case slices.Contains(m.takenBy, l):
		case l.link == nil:
			m.noteFailure(makeUnavailable(l.name + ": " + l.failure))
		default:
			b.transfers = append(b.transfers, &transfer{b, l.link, m, l.link.progress})
		}
	}
	if len(b.transfers) > before {
		m.attempts++
	}
}

// noteFailure keeps a final refusal in preference to a passing one.
func (m *message) noteFailure(o outcome) {
	if m.failure.reason == "" || m.failure.reason == reasonUnavailable {
		m.failure = o
	}
}

func (b *batch) start() {
	if b.open = len(b.transfers); b.open == 0 {
		close(b.done)
	}
	for _, t := range b.transfers {
		t.link.waiting.push(t)
		t.link.sendWaiting()
	}
}

// await returns when all transfers are settled. The end of a link settles them too.
func (b *batch) await() {
	for holds := 1; ; holds++ {
		select {
		case <-b.done:
			return
		case <-time.After(b.session.srv.timers.hold):
			b.session.mu.Lock()
			b.expireTransfers(holds == maxHolds)
			b.session.mu.Unlock()
		}
	}
}

func (b *batch) expireTransfers(all bool) {
	for _, t := range b.transfers {
		k := t.link
		if all || !k.paused && k.progress == t.progress {
			t.settle(makeUnavailable(k.leg.name + " sent no PUBACK in time"))
			k.sendWaiting()
		}
		t.progress = k.progress
	}
}

func (t *transfer) settle(o outcome) {
	m := t.message
	if m == nil {
		return
	}
	if o.reason == "" {
		m.takenBy, m.heard = append(m.takenBy, t.link.leg), m.heard || o.code != packet.CodeNoSubscribers
		if m.fixed && m.QoS > 0 { // its origin need not wait for the rest of the batch
			t.link.session.finishMessage(m)
		}
	} else {
		m.noteFailure(o)
	}
	t.end()
}

func (t *transfer) end() {
	b := t.batch
	t.message, t.batch = nil, nil
	if b.open--; b.open == 0 {
		close(b.done)
	}
}

// failTransfers settles the messages of a link that has ended.
func (k *link) failTransfers(why error) {
	lost := makeUnavailable(k.leg.name + ": " + why.Error())
	for _, t := range k.inFlight {
		if m := t.message; m != nil {
			if m.broken = true; k.alone && m.breaks > 0 && k.session.legsCtx.Err() == nil {
				t.settle(k.blameMessage(m))
			}
		}
		t.settle(lost)
	}
	for k.waiting.len() > 0 {
		k.waiting.pop().settle(lost)
	}
}

// checkPublish refuses what would make the broker close the connection.
func (k *link) checkPublish(p *packet.Publish) outcome {
	switch {
	case p.Size(k.version) > k.maxPacket:
		text := fmt.Sprintf("%s takes at most %d bytes", k.leg.name, k.maxPacket)
		return outcome{packet.CodeImplementation, reasonTooLarge, text}
	case p.Retain && isOff(k.offers.RetainAvailable):
		return outcome{packet.CodeImplementation, reasonBroker, k.leg.name + " has no retained messages"}
	case p.QoS > 0 && isOff(k.offers.MaximumQOS):
		return outcome{packet.CodeImplementation, reasonBroker, k.leg.name + " supports only QoS 0"}
	}
	return outcome{}
}

// sendWaiting sends as much as the broker's window and the outbox allow.
func (k *link) sendWaiting() {
	for ; k.waiting.len() > 0 && !k.leaving; k.waiting.pop() {
		t := *k.waiting.first()
		if t.message == nil {
			continue
		}
		p, expired := t.message.age()
		if expired {
			t.end()
			continue
		}
		poison, isSuspect := k.screenCopy(t.message)
		if failure := cmp.Or(k.checkPublish(&p), poison); failure.reason != "" {
			t.settle(failure)
			continue
		}
		if isSuspect && !isOff(k.offers.MaximumQOS) {
			p.QoS = 1 // only a PUBACK clears it
		}
		if k.out.isFull() || p.QoS > 0 && len(k.inFlight) >= k.window {
			return
		}
		if t.message.cost > bufferBytes && k.session.isQueueFull(k.session.countUnsentBytes()) {
			k.session.outbound.lacksRoom = true
			return
		}
		alone := isSuspect || t.message.breaks == maxSends-1
		if len(k.inFlight) > 0 && (alone || k.alone) {
			return
		}
		k.alone = alone
		p.Retain = p.Retain && (len(p.Payload) == 0 || !slices.Contains(t.message.former, k.leg.place))
		t.message.markCopy(&p, k)
		k.writePublish(p, t)
	}
}

// countUnsentBytes keeps a large message for many brokers from being copied for all of them at once.
func (s *session) countUnsentBytes() (sum int) {
	for _, l := range s.legs {
		if l.link != nil {
			sum += l.link.out.countBytes()
		}
	}
	return sum
}

// refillOutbox also serves the other links if one of them waits for the limit that their outboxes share.
func (k *link) refillOutbox() {
	k.session.returnMemory()
	if !k.session.outbound.lacksRoom {
		k.sendWaiting()
		return
	}
	k.session.outbound.lacksRoom = false
	for _, l := range k.session.legs {
		if l.link != nil {
			l.link.sendWaiting()
		}
	}
}

func (k *link) writePublish(p packet.Publish, t *transfer) {
	if p.Dup = false; p.QoS > 0 {
		p.QoS, p.ID = 1, k.takeID()
		k.inFlight[p.ID] = t
		k.wakeIfPaused()
	} else {
		if k.session.share != nil {
			k.unanswered.add(p.Topic)
		}
		t.settle(outcome{})
	}
	k.out.buffer = p.Append(k.out.buffer, k.version)
	k.out.wake()
}

// sendUnwatched sends a message whose outcome nobody waits for.
func (k *link) sendUnwatched(p packet.Publish) {
	if len(k.inFlight) >= k.window {
		p.QoS = 0
	}
	if k.checkPublish(&p).reason == "" {
		k.writePublish(p, &transfer{})
	}
}

func (k *link) settleTransfer(ack packet.Ack) {
	t := k.inFlight[ack.ID]
	if t == nil {
		return
	}
	delete(k.inFlight, ack.ID)
	if k.progress++; k.leaving {
		k.session.changed.Broadcast()
	}
	if k.alone {
		k.clearSuspicion(t.message)
	}
	o := outcome{code: ack.Code()}
	if o.code >= mqtt.CodeUnspecifiedError {
		if o = k.describeRefusal(o.code); ack.Reason != "" {
			o.text += fmt.Sprintf(": %.128q", ack.Reason)
		}
		if sh := k.session.share; sh != nil {
			sh.noteRefusedCopy(k.leg, t.message)
		}
	}
	t.settle(o)
	k.sendWaiting()
	k.awaitsMore.Store(len(k.inFlight) > 0 && len(k.out.buffer) == 0)
}

func (k *link) describeRefusal(code byte) outcome {
	return outcome{code, reasonBroker, fmt.Sprintf("%s refused it with reason code 0x%02X", k.leg.name, code)}
}
