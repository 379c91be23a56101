package relay

import "github.com/turnout-mqtt/turnout/proxy/mqtt"

// Mirror sees everything that one session carries. It runs on the session's loop, and must neither wait nor keep bytes.
type Mirror interface {
	// Observe gets each chunk before it is passed on. f stands at the beginning of the chunk.
	Observe(direction int, f mqtt.Framer, chunk []byte)
	// ObserveOwn gets a whole packet that the gateway itself sends.
	ObserveOwn(direction int, packet []byte)
}

// SetMirror replaces the mirror of a session that has a tally; nil removes it. The mirror lives in a private copy of
// the tally, so other sessions need no field for it. On the loop only.
func (s *Session) SetMirror(m Mirror) {
	s.tally = &Tally{slots: s.tally.slots, tap: s.tally.tap, mirror: m, throttle: s.tally.throttle}
}

// Mirror returns the session's mirror, nil for none. On the loop only.
func (s *Session) Mirror() Mirror {
	if s.tally == nil {
		return nil
	}
	return s.tally.mirror
}

func (s *Session) mirrorEnding(direction int, packet []byte) {
	if m := s.Mirror(); m != nil {
		m.ObserveOwn(direction, packet)
	}
}
