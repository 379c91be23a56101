package mqtt

import "errors"

// FramerState is a Framer as another process gets it.
type FramerState struct {
	Rest uint32 `cbor:"1,keyasint,omitempty"`
	Mode uint8  `cbor:"2,keyasint,omitempty"`
	Type uint8  `cbor:"3,keyasint,omitempty"`
}

// State returns the position of the framer in its stream.
func (f *Framer) State() FramerState { return FramerState{f.rest, f.mode, f.typ} }

// Validate rejects a state that no stream leads to.
func (s FramerState) Validate() error {
	if s.Mode > modeBroken || s.Type > 15 || s.Rest >= 1<<28 || s.Mode == modeBody && s.Rest == 0 {
		return errors.New("invalid position in an MQTT packet")
	}
	return nil
}

// Framer returns a framer that continues from a valid state.
func (s FramerState) Framer() Framer { return Framer{s.Rest, s.Mode, s.Type} }
