package carry

import (
	"cmp"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

const (
	// fallbackExpiry keeps a session through a drain that breaks off if the device asks for no expiry, in seconds.
	fallbackExpiry = 24 * 60 * 60
	// maxBreaks is how often a broker may accept a source and close it, as RabbitMQ does for a forbidden marker.
	maxBreaks = 3
)

type sourceState uint8

const (
	resuming sourceState = iota // until the CONNACK
	draining                    // until the queue is proven empty
	deleting                    // until the broker has deleted the session
	leaving                     // the outcome is known; the broker closes first
	closed
)

// source is the device's session at one old place. This file connects to it, and drain.go empties and deletes it.
type source struct {
	attempt
	t     *transfer
	place fsm.Place
	feed  feed

	absent        bool // there is no session to continue
	denies        bool // the broker said so, when it was first asked
	accepted      bool // it has accepted the login
	refusedBefore bool // it refused the login of an earlier connection
	wasDown       bool // an earlier connection could not reach it, or a gateway kept messages for it
	crossed       bool // shared topics owe it no message
	isLate        bool // see mayBeLate
	sentLate      bool // it has sent a message on a shared topic since
	recreated     bool // an attempt has found no session, and so has created an empty one
	erased        bool // it has accepted a clean start
	swept         bool // see sweep

	marker uint32 // of an earlier connection, until the first attempt takes it; see echo

	retryAt time.Time // zero unless another attempt follows
	outage  time.Time // since when the broker has been failing or silent
	retried bool
	breaks  int

	outcome, reported fsm.CarryOutcome
}

// attempt is the part of a source that begins anew with each connection to the broker.
type attempt struct {
	state    sourceState
	since    time.Time // of the state
	index    uint64    // of the tables when it began
	proof    proof
	question question
	sweep    sweep

	unsubscription unsubscription
	showsQueue     bool // the PINGREQ of askForQueue has no answer yet

	link     *link           // resumes the session
	eraser   *link           // deletes it with a clean start
	releases map[uint16]bool // PUBRELs of the device without an answer

	// Brokers that share sessions close the target when the session is resumed here. separate is set when the target
	// has answered a PINGREQ after that, the one with the number targetPing.
	separate   bool
	targetPing int
}

func newSource(t *transfer, place fsm.Place, stored *fsm.StoredSession) *source {
	s := &source{t: t, place: place, absent: stored.Clean && place == stored.At}
	for _, l := range stored.Left {
		if l.Place == place {
			s.refusedBefore, s.marker = l.Outcome == fsm.CarryRefused, l.Marker
			s.wasDown, s.crossed = l.Outcome == fsm.CarryUnreachable, l.Crossed
			t.forgetMarker(l)
		}
	}
	s.feed.send = s.passAck
	return s
}

func (s *source) enter(state sourceState) { s.state, s.since = state, s.t.loop.Now() }

// begin connects to the old broker if there is a reason and a way.
func (s *source) begin() {
	t := s.t
	s.attempt = attempt{proof: proof{source: s}, releases: map[uint16]bool{}}
	s.retryAt, s.feed.ended = time.Time{}, false
	switch shared := t.carrier.strikes.forbid(t.loop.Now(), step{key: t.arrival.Owner.Key, place: s.place}); {
	case s.absent && !s.accepted, len(t.connect.ClientID) == 0:
		s.skip(fsm.CarryNoSession)
	case t.connect.CleanStart && (shared || t.connect.HasAuthMethod):
		s.skip(fsm.CarryCleanStart)
	case t.connect.CleanStart:
		s.eraser = dialPlace(t, s.place, &s.feed, s.takeDeletion)
		s.eraser.send(mqtt.AppendReplay(nil, t.connect, 0))
		s.enter(deleting)
	case t.connect.HasAuthMethod:
		s.absent = true
		s.skip(fsm.CarryEnhancedAuth)
	case shared:
		s.skip(fsm.CarryShared)
	default:
		s.link, s.index = dialPlace(t, s.place, &s.feed, s.takePacket), t.carrier.tables.Index()
		connect := mqtt.WithLargestWindow(t.connect) // see stall; the merger keeps the device's limit
		s.link.send(mqtt.AppendReplay(nil, connect, cmp.Or(connect.SessionExpiry, fallbackExpiry)))
		s.enter(resuming)
	}
}

// skip ends a source that is not contacted.
func (s *source) skip(outcome fsm.CarryOutcome) {
	s.state = closed
	s.leave(outcome)
}

func (s *source) takeConnack(p piece) {
	t := s.t
	connack, err := mqtt.ParseConnack(p.data, t.connect.Version)
	switch {
	case err != nil, connack.CannotServe():
		s.fail(fsm.CarryUnreachable)
	case !connack.Success():
		s.leave(fsm.CarryRefused)
	default:
		t.carrier.places.noteAnswer(s.place)
		s.isLate, s.outage = s.mayBeLate(), time.Time{}
		s.enter(draining)
		denies := !connack.SessionPresent && t.connect.Version != mqtt.V31
		if s.recreated = s.recreated || denies; !s.accepted { // or the first attempt has created the session
			s.denies, s.absent, s.accepted = denies, denies, true
		}
		s.targetPing = t.layer.pingTarget()
		s.askForQueue()
		s.proof.begin(cmp.Or(connack.ServerKeepAlive, t.connect.KeepAlive))
		if marker := s.marker; marker != 0 && !s.denies {
			s.marker = 0
			s.proof.continueEcho(marker)
		}
		for id := range s.releases {
			s.link.send(mqtt.AppendAck(nil, mqtt.PUBREL, id))
		}
	}
}

// awaitsVerdict reports whether the broker has yet to say what it thinks of the login and the session.
func (s *source) awaitsVerdict() bool {
	switch {
	case s.state == resuming && !s.retried, s.state == deleting && s.link == nil:
		return true
	case s.state != draining:
		return false
	case s.denies && s == s.t.holder:
		if _, known := s.askDialect(); !known {
			return true
		}
	}
	return !s.separate
}

// isUnheard reports whether the broker was asked for the session, and has not answered.
func (s *source) isUnheard() bool { return !s.accepted && !s.absent }

// withholdsSession reports whether the broker has refused the login, or has not answered a stranger.
func (s *source) withholdsSession() bool {
	isSilent := s.outcome == 0 || s.outcome == fsm.CarryUnreachable
	return s.outcome == fsm.CarryRefused || s.t.stranger && s.isUnheard() && isSilent
}

// hasExpired reports whether the broker has said that it has no session, and can be believed.
func (s *source) hasExpired() bool { return s.denies && s.absent && s.question.speaksV5 }

// advance takes the steps that are due.
func (s *source) advance() {
	t, waits := s.t, &s.t.carrier.timing
	if !s.retryAt.IsZero() && s.state == closed {
		s.retryIfDue()
	}
	switch {
	case s.state == resuming && (t.layer.isGone() || s.retried && t.isOverdue()):
		s.leave(cmp.Or(s.outcome, fsm.CarryInterrupted))
	case s.state == resuming && (s.link.err != nil || t.hasPassed(waits.giveUp, s.since)):
		s.fail(fsm.CarryUnreachable)
	case s.state == resuming && s.outage.IsZero() && t.hasPassed(waits.greeting, s.since):
		s.outage = t.carrier.places.noteFailure(s.place, s.since)
	case s.state == draining:
		s.advanceDrain()
	case s.state == deleting:
		s.advanceDeletion()
	}
	links := []*link{s.link, s.eraser, s.question.link}
	for _, l := range links {
		l.flush()
	}
	if s.state == leaving && (!s.link.isOpen() && !s.eraser.isOpen() || t.hasPassed(waits.settle, s.since)) {
		for _, l := range links {
			l.close()
		}
		s.state, s.link, s.eraser, s.question.link = closed, nil, nil, nil
	}
	if s.feed.ended && s.feed.open > 0 && (t.layer.isGone() || t.hasPassed(waits.ack, s.feed.progress)) {
		t.layer.abandonIDs(&s.feed)
	}
	s.feed.blocking = !t.unordered && s.isWorthWaitingFor()
	if s.feed.holds = nil; s.awaitsShared() {
		s.feed.holds = s.isSharedMessage
	}
	outcome, marker := s.chooseReport(), s.proof.echo.passedOn
	if outcome != s.reported && !t.announced.IsZero() && (marker == 0 || s.state == closed) {
		s.reported = outcome
		t.notes.record(fsm.SessionChange{Left: s.place, Outcome: outcome, Marker: marker})
	}
}

// chooseReport returns the outcome for the tables. A broker that answers this gateway still counts as unreachable while
// some gateway may keep group messages for it. Only that outcome makes the next connection hold newer messages until
// its own switch has an answer.
func (s *source) chooseReport() fsm.CarryOutcome {
	t := s.t
	mayBeKept := t.kept || (s.wasDown || s.retried) && !t.isSwitched() && t.switchFailed.IsZero()
	if mayBeKept && s.breaks < maxBreaks && (s.outcome == fsm.CarryUnconfirmed || s.outcome == fsm.CarryInterrupted) {
		return fsm.CarryUnreachable
	}
	return s.outcome
}

// awaitsReport reports whether the source has left before the switch had an answer, which chooseReport still needs.
func (s *source) awaitsReport() bool {
	t := s.t
	isLate := t.hasPassed(t.carrier.timing.outage, t.announced) || t.isOverdue()
	return s.outcome == fsm.CarryUnconfirmed && t.switching && !isLate
}

func (s *source) isBusy() bool {
	return s.state != closed || s.feed.open > 0 || !s.retryAt.IsZero() || s.awaitsReport()
}

// fail ends an attempt because the broker is down or has closed the connection. Another attempt follows.
func (s *source) fail(outcome fsm.CarryOutcome) {
	t := s.t
	if s.state == draining {
		s.breaks++
	}
	if s.breaks >= maxBreaks && outcome == fsm.CarryUnreachable {
		outcome = fsm.CarryInterrupted // the broker answers, so a reconnect of the device would not help
	}
	s.leave(outcome)
	if s.outage = t.carrier.places.noteFailure(s.place, t.loop.Now()); s.breaks < maxBreaks && !t.connect.CleanStart {
		s.retryAt = t.loop.Now().Add(t.backOff(t.carrier.timing.retry, maxRetryPause, 8))
	}
}

// retryIfDue begins the next attempt, or gives up. It must not take the old session from a device that has returned.
func (s *source) retryIfDue() {
	t, l := s.t, s.t.layer
	switch {
	case l.isGone(), t.isOverdue(), t.refused:
		s.retryAt = time.Time{}
	case !t.hasPassed(0, s.retryAt), s.feed.open > 0, l.within == &s.feed, s.targetPing > l.pongs:
	case t.isOvertaken():
		s.retryAt = time.Time{}
	case t.carrier.places.admitRetry(s.place, t.loop.Now(), t.carrier.timing.retry):
		s.retried = true
		s.begin()
	}
}

// leave ends the work at this source. Messages that the device has not acknowledged stay in the broker's queue.
func (s *source) leave(outcome fsm.CarryOutcome) {
	t := s.t
	if s.outcome = outcome; t.connect.CleanStart && s.eraser != nil && outcome != fsm.CarryRefused {
		s.outcome = fsm.CarryCleanStart // even if the deletion fails: the device must never get that queue
		if !s.erased && (t.stranger || s.refusedBefore) {
			s.outcome = fsm.CarryRefused // this login has yet to show that it may discard the queue
		}
	}
	// Such a session has neither subscriptions nor messages. If it went on waiting, a device that returns to this broker
	// would take new messages for an earlier queue, and get them first.
	if s.recreated && s.question.speaksV5 && t.layer.isGone() && s.outcome.Waiting() {
		s.outcome = s.judgeCarry()
	}
	if s.state == resuming || s.state == draining && (!s.proof.drained || !s.feed.isIdle()) {
		t.restore.doubted = true
		t.doubtIdentifiers()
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
	s.feed.discard()
	s.feed.ended, s.releases = true, nil
	s.enter(leaving)
	t.carrier.log.Debug("old session left", "device", t.arrival.Owner.Key, "outcome", s.outcome, "err", err)
}
