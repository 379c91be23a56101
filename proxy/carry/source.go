package carry

import (
	"cmp"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// fallbackExpiry keeps a session through a drain that breaks off if the device asks for no expiry, in seconds.
const fallbackExpiry = 24 * 60 * 60

type sourceState uint8

const (
	unopened sourceState = iota // the target has yet to grant the subscriptions
	resuming                    // until the CONNACK
	draining                    // until the queue is proven empty
	deleting                    // until the broker has deleted the session
	leaving                     // the outcome is known; the broker closes first
	closed
)

// source is the device's session at one old place.
type source struct {
	t     *transfer
	place fsm.Place
	state sourceState
	since time.Time // of the state
	feed  feed
	proof proof

	link     *link           // resumes the session
	eraser   *link           // deletes it with a clean start
	releases map[uint16]bool // PUBRELs of the device without an answer

	absent bool // there is no session to continue
	// Brokers that share sessions close the target when the session is resumed here. separate is set when the target
	// has answered a PINGREQ after that, the one with the number targetPing.
	separate   bool
	targetPing int

	outcome, reported fsm.CarryOutcome
}

func newSource(t *transfer, place fsm.Place, absent bool) *source {
	s := &source{t: t, place: place, absent: absent, releases: map[uint16]bool{}}
	s.proof.source = s
	s.feed.send = func(ack []byte) {
		if s.state == draining {
			s.link.send(ack)
		}
	}
	return s
}

func (s *source) enter(state sourceState) { s.state, s.since = state, s.t.loop.Now() }

// begin connects to the old broker if there is a reason and a way.
func (s *source) begin() {
	t := s.t
	switch shared := t.carrier.strikes.forbid(t.loop.Now(), step{key: t.arrival.Owner.Key, place: s.place}); {
	case s.absent, len(t.connect.ClientID) == 0:
		s.leave(fsm.CarryNoSession)
	case t.connect.CleanStart && (shared || t.connect.HasAuthMethod):
		s.leave(fsm.CarryCleanStart)
	case t.connect.CleanStart:
		s.outcome = fsm.CarryCleanStart // even if the deletion fails: the device must never get that queue
		s.eraser = dialPlace(t, s.place, &s.feed, s.takeDeletion)
		s.eraser.send(mqtt.AppendReplay(nil, t.connect, 0))
		s.enter(deleting)
	case t.connect.HasAuthMethod:
		s.absent = true
		s.leave(fsm.CarryEnhancedAuth)
	case shared:
		s.leave(fsm.CarryShared)
	default:
		s.link = dialPlace(t, s.place, &s.feed, s.takePacket)
		s.link.send(mqtt.AppendReplay(nil, t.connect, cmp.Or(t.connect.SessionExpiry, fallbackExpiry)))
		s.enter(resuming)
	}
}

func (s *source) takePacket(p piece) {
	switch {
	case s.state == resuming:
		s.takeConnack(p)
	case s.state != draining, s.proof.takePacket(p):
	case p.kind == mqtt.PUBLISH, p.kind == mqtt.PUBREL, p.kind == 0:
		s.absent = false // whatever its CONNACK said
		s.t.layer.add(&s.feed, p)
	case p.more:
		s.leave(fsm.CarryInterrupted) // no other packet has a reason to be this long
	case p.kind == mqtt.PUBCOMP:
		delete(s.releases, p.id)
	}
}

func (s *source) takeConnack(p piece) {
	t := s.t
	connack, err := mqtt.ParseConnack(p.data, t.connect.Version)
	switch {
	case err != nil, connack.CannotServe():
		s.leave(fsm.CarryUnreachable)
	case !connack.Success():
		s.leave(fsm.CarryRefused)
	default:
		s.enter(draining)
		s.absent = !connack.SessionPresent && t.connect.Version != mqtt.V31
		s.targetPing = t.layer.pingTarget()
		s.proof.begin(cmp.Or(connack.ServerKeepAlive, t.connect.KeepAlive))
		for id := range s.releases {
			s.link.send(mqtt.AppendAck(nil, mqtt.PUBREL, id))
		}
	}
}

// releaseMessage passes on a PUBREL for a message that the device may have published here.
func (s *source) releaseMessage(id uint16) {
	if s.state <= draining && !s.releases[id] {
		s.releases[id] = true
		s.feed.send(mqtt.AppendAck(nil, mqtt.PUBREL, id))
	}
}

// advance takes the steps that are due.
func (s *source) advance() {
	t, waits := s.t, &s.t.carrier.timing
	switch {
	case s.state <= resuming && t.layer.isGone():
		s.leave(fsm.CarryInterrupted)
	case s.state == resuming && (s.link.err != nil || t.hasPassed(waits.giveUp, s.since)):
		s.leave(fsm.CarryUnreachable)
	case s.state == draining:
		s.advanceDrain()
	case s.state == deleting:
		s.advanceDeletion()
	}
	s.link.flush()
	s.eraser.flush()
	if s.state == leaving && (!s.link.isOpen() && !s.eraser.isOpen() || t.hasPassed(waits.settle, s.since)) {
		s.link.close()
		s.eraser.close()
		s.state, s.link, s.eraser = closed, nil, nil
	}
	if s.feed.ended && s.feed.open > 0 && (t.layer.isGone() || t.hasPassed(waits.ack, s.feed.progress)) {
		t.layer.abandonIDs(&s.feed)
	}
	s.feed.blocking = !t.unordered && s.isWorthWaitingFor()
	if s.outcome != s.reported && !t.announced.IsZero() {
		s.reported = s.outcome
		t.notes.record(fsm.SessionChange{Left: s.place, Outcome: s.outcome})
	}
}

func (s *source) isBusy() bool { return s.state != closed || s.feed.open > 0 }

// isWorthWaitingFor reports whether older messages may come from here soon.
func (s *source) isWorthWaitingFor() bool {
	t, slow := s.t, s.t.carrier.timing.slow
	if t.restore.inPlace { // or a device whose connections are short would never get newer messages
		slow = t.carrier.timing.greeting
	}
	switch {
	case s.state == unopened:
		return false // the target's SUBACK may be behind its messages; usually the device has no CONNACK yet
	case s.state == resuming:
		return !t.hasPassed(slow, s.since)
	case s.state != draining || s.proof.drained:
		return false
	}
	stalled := s.proof.isSilentFor(slow) || !t.switched && t.hasPassed(slow, t.announced)
	return !s.feed.isIdle() || !stalled || !t.hasPassed(slow, cmp.Or(s.feed.progress, s.since))
}

func (s *source) advanceDrain() {
	t, waits, gone := s.t, &s.t.carrier.timing, s.t.layer.isGone()
	s.proof.advance()
	switch {
	case t.layer.kicked, gone && !s.feed.isIdle(), s.feed.open > 0 && t.hasPassed(waits.ack, s.feed.progress):
		s.leave(fsm.CarryInterrupted)
	case s.link.err != nil && s.proof.stage == pinging:
		s.leave(fsm.CarryInterrupted)
	case s.link.err != nil, s.proof.isSilentFor(waits.giveUp):
		s.leave(fsm.CarryNotEmpty)
	case !t.switched && gone && !t.switching:
		s.leave(fsm.CarryUnconfirmed)
	case !t.switched && !t.retryAt.IsZero():
		s.outcome = fsm.CarryUnconfirmed // for now; the link stays and delivers what gateways still publish here
	case !s.proof.isComplete():
	case s.separate && len(s.releases) == 0:
		s.deleteSession()
	case gone, t.hasPassed(waits.giveUp, s.proof.since):
		s.leave(fsm.CarryInterrupted)
	}
}

// deleteSession deletes a session that is proven empty. MQTT 3 needs a second connection for that. The first one stays
// open meanwhile: as long as it is, the device has not returned to this broker.
func (s *source) deleteSession() {
	t := s.t
	switch {
	case !t.isStillAtTarget():
		s.leave(fsm.CarryInterrupted)
	case t.connect.Version == mqtt.V5:
		s.link.send(mqtt.AppendSessionEnd(nil))
		s.enter(deleting)
	case s.eraser == nil:
		s.eraser = dialPlace(t, s.place, &s.feed, s.takeDeletion)
	case s.eraser.err != nil:
		s.leave(fsm.CarryUnreachable)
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
		s.leave(fsm.CarryUnreachable)
	case len(s.eraser.out) > 0 && t.layer.isGone() && t.hasPassed(t.carrier.timing.settle, s.since):
		s.leave(fsm.CarryInterrupted) // a late clean start could hit a device that has returned
	}
}

func (s *source) takeDeletion(p piece) {
	if s.state != deleting {
		return
	}
	if connack, err := mqtt.ParseConnack(p.data, s.t.connect.Version); err != nil || !connack.Success() {
		s.leave(fsm.CarryRefused)
		return
	}
	s.leave(s.judgeCarry())
	s.eraser.send(mqtt.ClientDisconnect(s.t.connect.Version))
}

// judgeCarry returns the outcome for a session that was drained and deleted.
func (s *source) judgeCarry() fsm.CarryOutcome {
	switch {
	case s.absent && !s.t.resumed:
		return fsm.CarryNoSession
	case !s.t.restore.complete:
		return fsm.CarryUnknownSubscriptions
	case s.t.restore.denied:
		return fsm.CarryFilterDenied
	}
	return fsm.CarryDone
}

// leave ends the work at this source. Messages that the device has not acknowledged stay in the broker's queue.
func (s *source) leave(outcome fsm.CarryOutcome) {
	t := s.t
	if s.outcome != fsm.CarryCleanStart {
		s.outcome = outcome
	}
	if t.restore.qos2 && (s.state == resuming || s.state == draining && (!s.proof.drained || !s.feed.isIdle())) {
		t.layer.doubtAll()
	}
	var err error
	for _, l := range []*link{s.link, s.eraser} {
		if l == nil {
			continue
		}
		if err = cmp.Or(l.err, err); l == s.link && s.state == draining {
			l.send(mqtt.ClientDisconnect(t.connect.Version))
		} else {
			l.out = nil // a CONNECT that has not left yet
		}
	}
	s.feed.queue, s.feed.bytes, s.feed.ended, s.releases = nil, 0, true, nil
	s.enter(leaving)
	t.carrier.log.Debug("old session left", "device", t.arrival.Owner.Key, "outcome", s.outcome, "err", err)
}
