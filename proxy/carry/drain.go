package carry

import (
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func (s *source) takePacket(p piece) {
	switch {
	case s.state == resuming:
		s.takeConnack(p)
	case s.state == leaving && p.kind == mqtt.PUBLISH:
		s.proof.echo.noteMissed(p)
	case s.showsQueue && p.kind == mqtt.PINGRESP:
		s.showsQueue = false
	case s.state != draining, s.proof.takePacket(p):
	case p.kind == mqtt.PUBLISH, p.kind == mqtt.PUBREL, p.kind == 0:
		s.absent, s.recreated = false, false // whatever its CONNACK said
		s.proof.noteMessage(p)
		s.noteLateMessage(p)
		s.t.noteSharedTopics(p)
		s.t.layer.noteAligned(&s.feed, p)
		s.t.layer.add(&s.feed, p)
	case p.more:
		s.leave(fsm.CarryInterrupted) // no other packet has a reason to be this long
	case p.kind == mqtt.PUBCOMP:
		delete(s.releases, p.id)
	case p.kind == mqtt.UNSUBACK:
		s.unsubscription.waiting--
	}
}

// passAck sends an acknowledgement of the device to the broker.
func (s *source) passAck(ack []byte) {
	if s.state == draining {
		s.link.send(ack)
		s.proof.noteAck(ack)
	}
}

// releaseMessage passes on a PUBREL for a message that the device may have published here.
func (s *source) releaseMessage(id uint16) {
	if s.state <= draining && !s.releases[id] {
		s.releases[id] = true
		s.passAck(mqtt.AppendAck(nil, mqtt.PUBREL, id))
	}
}

// isWorthWaitingFor reports whether older messages may come from here soon.
func (s *source) isWorthWaitingFor() bool {
	t, waits := s.t, &s.t.carrier.timing
	switch {
	case t.subscribed.IsZero() && !t.greeted.IsZero():
		return false // the target's SUBACK is behind its messages
	case !s.retryAt.IsZero(), s.state == resuming:
		return !t.hasPassed(waits.outage, s.outage)
	case s.state != draining:
		return false
	case s.awaitsKept(), (s.retried || s.wasDown) && !t.isConfirmed() && !t.hasPassed(waits.slow, s.since):
		return true // the gateways get their time to confirm anew, because they may have kept messages for it
	case s.proof.drained && !s.proof.lagsBehind():
		return false
	case !t.isSwitched() && s.proof.caughtUp && (s != t.holder || t.hasPassed(waits.slow, t.announced)):
		return len(s.feed.queue) > 0 // only a gateway that has missed the switch can add to this queue
	}
	return !s.proof.isSilentFor(waits.slow)
}

func (s *source) advanceDrain() {
	t, waits, gone := s.t, &s.t.carrier.timing, s.t.layer.isGone()
	if s.proof.advance(); s.recreated {
		s.askDialect() // for leave
	}
	if gone && !s.feed.isIdle() && s.proof.hasDeliveredQueue() && s.link.in.atBoundary() {
		// Group messages have come since. Waiting for the next connection would not end, because more come meanwhile.
		s.proof.sealed, s.proof.ignored = true, true
		s.feed.discard()
		t.layer.abandonIDs(&s.feed)
	}
	switch {
	case gone && !t.layer.kicked && s.continueWithoutDevice():
		s.leave(fsm.CarryNotEmpty)
	case t.layer.kicked, gone && !s.feed.isIdle(), s.feed.open > 0 && t.hasPassed(waits.ack, s.feed.progress):
		s.leave(fsm.CarryInterrupted)
	case s.link.err != nil && s.proof.stage == pinging:
		s.fail(fsm.CarryInterrupted)
	case s.link.err != nil:
		s.fail(fsm.CarryNotEmpty)
	case s.proof.isSilentFor(waits.giveUp):
		s.leave(fsm.CarryNotEmpty)
	case !t.isSwitched():
		s.awaitSwitch()
	case !s.proof.isComplete():
		if s.proof.drained && s.feed.isIdle() && t.isOverdue() || gone && s.proof.isHopeless() {
			s.leave(fsm.CarryNotEmpty)
		}
	case s.separate && len(s.releases) == 0:
		s.deleteSession()
	case gone, t.hasPassed(waits.giveUp, s.proof.since):
		s.leave(fsm.CarryInterrupted)
	}
}

// awaitSwitch keeps the link while it can deliver what gateways still publish here.
func (s *source) awaitSwitch() {
	switch t := s.t; {
	case t.layer.isGone() && !s.mayLinger(), !t.announced.IsZero() && s.feed.isIdle() && t.isOverdue():
		s.leave(fsm.CarryUnconfirmed)
	case t.retryAt.IsZero():
	case t.isOvertaken():
		s.leave(fsm.CarryInterrupted)
	default:
		s.outcome = fsm.CarryUnconfirmed
	}
}

// mayLinger reports whether the link may wait for the switch although the device has left. Short connections need that
// to end a carry. But each message that arrives meanwhile is in flight, and EMQX resends it even after its expiry.
func (s *source) mayLinger() bool {
	t, limit := s.t, s.t.carrier.timing.linger
	if s == t.holder {
		limit = t.carrier.timing.greeting // gateways still publish here, and the next connection can wait longer
	}
	return t.switching && !t.hasPassed(limit, t.announced)
}

// deleteSession deletes a session that is proven empty. MQTT 3 needs a second connection for that. The first one stays
// open meanwhile: as long as it is, the device has not returned to this broker.
func (s *source) deleteSession() {
	t := s.t
	switch restored := t.carrier.tables.RestoredAfter(s.index); {
	case restored && !t.layer.isGone(): // a restore can undo the switch for a moment, so the proof is void
		s.fail(fsm.CarryUnconfirmed)
	case restored, !t.isSessionAt(t.arrival.At):
		s.leave(fsm.CarryInterrupted)
	case t.connect.Version == mqtt.V5:
		s.link.send(mqtt.AppendSessionEnd(nil))
		s.enter(deleting)
	case s.needsSweep():
		s.beginSweep()
	case s.unsubscribeFirst():
		if t.hasPassed(t.carrier.timing.giveUp, s.unsubscription.sent) {
			s.leave(fsm.CarryInterrupted)
		}
	case s.eraser == nil:
		s.eraser = dialPlace(t, s.place, &s.feed, s.takeDeletion)
	case s.eraser.err != nil:
		s.fail(fsm.CarryUnreachable)
	case s.eraser.ready:
		s.eraser.send(mqtt.AppendReplay(nil, t.connect, 0))
		s.enter(deleting)
	}
}

func (s *source) advanceDeletion() {
	t := s.t
	switch {
	case s.eraser == nil && (s.link.err != nil || t.hasPassed(t.carrier.timing.settle, s.since)):
		s.leave(s.judgeCarry()) // a DISCONNECT has no answer
	case s.eraser == nil:
	case s.eraser.err != nil, t.hasPassed(t.carrier.timing.giveUp, s.since):
		s.fail(fsm.CarryUnreachable)
	case len(s.eraser.out) > 0 && t.layer.isGone() && t.hasPassed(t.carrier.timing.settle, s.since):
		s.leave(fsm.CarryInterrupted) // a late clean start could hit a device that has returned
	}
}

func (s *source) takeDeletion(p piece) {
	if s.state != deleting {
		return
	}
	switch connack, err := mqtt.ParseConnack(p.data, s.t.connect.Version); {
	case err != nil, connack.CannotServe():
		s.fail(fsm.CarryUnreachable)
	case !connack.Success() && s.accepted:
		s.leave(fsm.CarryInterrupted) // such as a ban for too many CONNECTs
	case !connack.Success():
		s.leave(fsm.CarryRefused)
	default:
		s.erased = true
		s.leave(s.judgeCarry())
		s.eraser.send(mqtt.ClientDisconnect(s.t.connect.Version))
	}
}

// judgeCarry returns the outcome for a session that was drained and deleted.
func (s *source) judgeCarry() fsm.CarryOutcome {
	switch {
	case s.absent && !s.t.resumed:
		return fsm.CarryNoSession
	case s.refusedBefore, !s.t.restore.complete && !s.t.hasConfirmedFilters():
		return fsm.CarryUnknownSubscriptions
	case s.t.restore.denied:
		return fsm.CarryFilterDenied
	}
	return fsm.CarryDone
}
