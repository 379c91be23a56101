package session

import (
	"cmp"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/relay"
)

// Ending is how the gateway ends a session. The tags are for package handover.
type Ending struct {
	Cause relay.Cause `cbor:"1,keyasint"`
	// Code is the reason code of the DISCONNECT to a 5.0 device, 0 for none; a 3.x device only sees the close.
	Code byte `cbor:"2,keyasint"`
	Will bool `cbor:"3,keyasint"` // the broker gets no DISCONNECT and publishes the device's will
	// Reference names another server for a 5.0 device (§4.11); empty: the device connects to the same address again.
	Reference string `cbor:"4,keyasint"`
	// Detail is a fixed word that is more exact than Cause, and Text says it in a sentence. Both may be empty.
	Detail string `cbor:"5,keyasint"`
	Text   string `cbor:"6,keyasint"`
}

// NewEnding returns the ending for a close mode other than fsm.CloseNextConnect. 5.0 §3.14.2.1 has the reason codes.
func NewEnding(mode fsm.CloseMode, cause relay.Cause) Ending {
	e := Ending{Cause: cause, Will: mode == fsm.ClosePlain}
	switch {
	case mode != fsm.CloseDisconnect:
	case cause == relay.CauseMoved, cause == relay.CauseDrained:
		e.Code = mqtt.CodeUseAnotherServer
	case cause == relay.CauseDuplicate:
		e.Code = mqtt.CodeSessionTakenOver
	case cause == relay.CauseShutdown:
		e.Code = mqtt.CodeServerShuttingDown
	default:
		e.Code = mqtt.CodeAdministrativeAction
	}
	return e
}

// Packets returns the last packets for both sides of a session.
func (e *Ending) Packets(s *Session) relay.Ending {
	order := relay.Ending{Cause: e.Cause}
	if e.Code != 0 {
		order.ToDevice = mqtt.AppendDisconnect(nil, s.Version, e.Code, "", e.Reference, s.details.maxPacket)
	}
	if !e.Will {
		order.ToUpstream = mqtt.ClientDisconnect(s.Version)
	}
	return order
}

// Close tells the relay to end the session, and keeps e. It returns false if the session is ending or has ended.
func (s *Session) Close(e *Ending) bool {
	sh := s.lockShard()
	first := sh.endings[s] == nil && sh.lookUp(s.ID) == s
	if first {
		sh.endings[s] = e
	}
	sh.mu.Unlock()
	if first {
		s.table.EndRelay(s, e.Packets(s))
	}
	return first
}

// Closing reports whether Close was called and the relay has not finished yet.
func (s *Session) Closing() bool {
	sh := s.lockShard()
	defer sh.mu.Unlock()
	return sh.endings[s] != nil
}

// AfterDeviceLeft calls f when the session has ended, or now if the device is still there. Call it on the session's loop.
func (s *Session) AfterDeviceLeft(f func()) {
	if s.table.Get(s.ID) != s || !s.DeviceLeft() {
		f()
		return
	}
	sh := s.lockShard()
	sh.waiters[s] = append(sh.waiters[s], f)
	sh.mu.Unlock()
	s.Hurry()
}

// NodeLate implements relay.Owner: the device has left, and its node is slow to close. The session is neither counted
// nor listed from now on. It stays in the table, because a reconnect and the end of the gateway wait for it.
func (s *Session) NodeLate(*relay.Session) {
	s.markLeft(relay.Stats{Cause: cmp.Or(s.Cause(), relay.CauseDeviceEnd)})
	sh := s.lockShard()
	awaited := len(sh.waiters[s]) > 0
	sh.mu.Unlock()
	if awaited {
		s.Hurry()
	}
}

// SessionEnded implements relay.Owner. The relay has closed both connections.
func (s *Session) SessionEnded(_ *relay.Session, st relay.Stats) {
	sh := s.lockShard()
	ending, waiters := sh.endings[s], sh.waiters[s]
	sh.mu.Unlock()
	s.table.ended(s, st, ending)
	s.markLeft(st)
	for _, f := range waiters {
		f()
	}
	s.table.removeSession(s) // last, because a drain is over when the table is empty
}
