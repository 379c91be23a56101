package relay

import (
	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// State is a running Session as another process gets it, by direction.
type State [2]struct {
	Source event.State      `cbor:"1,keyasint,omitzero"`
	Framer mqtt.FramerState `cbor:"2,keyasint,omitzero"`
	Bytes  uint64           `cbor:"3,keyasint,omitempty"`
}

// All methods of this file are for the session's loop.

// Running reports whether both directions are open and the session has not begun to end.
func (s *Session) Running() bool {
	return s.phase == relaying && s.closing == nil && s.ends[0].Intact() && s.ends[1].Intact()
}

// Conns returns the connections, which the session still owns.
func (s *Session) Conns() (device, upstream *event.Conn) { return s.ends[FromDevice], s.ends[ToDevice] }

// Tap returns the session's tap, nil for none.
func (s *Session) Tap() Tap {
	if s.tally == nil {
		return nil
	}
	return s.tally.tap
}

// Freeze stops a running session until Thaw or Release, and returns its state and descriptors. A frozen session ignores
// End. After an error the session runs on.
func (s *Session) Freeze() (st State, fds [2]int, err error) {
	for d, c := range s.ends {
		if st[d].Source, fds[d], err = c.Freeze(); err != nil {
			if d > 0 {
				clear(st[0].Source.TLS)
				s.ends[0].Thaw(s)
			}
			return State{}, fds, err
		}
		st[d].Framer, st[d].Bytes = s.framers[d].State(), s.bytes[d].Load()
	}
	s.phase = frozen
	s.endPause() // Thaw reads again
	return st, fds, nil
}

// Restore is Adopt for connections from event.Loop.Restore. The session is frozen; Thaw takes the place of Start.
func (s *Session) Restore(p Pair, st *State) {
	s.Adopt(p)
	for d := range st {
		s.framers[d] = st[d].Framer.Framer()
		s.bytes[d].Store(st[d].Bytes)
	}
	s.phase = frozen
}

// Thaw continues a frozen session.
func (s *Session) Thaw() {
	s.phase = relaying
	s.ends[0].Thaw(s)
	s.ends[1].Thaw(s)
}

// Release leaves a frozen session to another process. Neither the peers nor the owner are told.
func (s *Session) Release() {
	s.ends[0].Release()
	s.ends[1].Release()
}

// RestoreMessages adds the counts of the previous process. State lacks them, because its format is fixed.
func (s *Session) RestoreMessages(fromDevice, toDevice uint64) {
	s.messages[FromDevice].Add(fromDevice)
	s.messages[ToDevice].Add(toDevice)
}
