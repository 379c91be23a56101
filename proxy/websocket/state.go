package websocket

import (
	"errors"

	"github.com/gobwas/ws"
)

// State is a Stream as another process gets it. The fields are those of Stream and rare.
type State struct {
	Header     []byte    `cbor:"1,keyasint,omitempty"`
	Rest       int64     `cbor:"2,keyasint,omitempty"`
	Op         ws.OpCode `cbor:"3,keyasint,omitempty"`
	Mask       [4]byte   `cbor:"4,keyasint,omitzero"`
	Offset     uint8     `cbor:"5,keyasint,omitempty"`
	Fragmented bool      `cbor:"6,keyasint,omitempty"`
	Input      []byte    `cbor:"7,keyasint,omitempty"`
	Control    []byte    `cbor:"8,keyasint,omitempty"`
	PongDue    bool      `cbor:"9,keyasint,omitempty"`
	Pong       []byte    `cbor:"10,keyasint,omitempty"`
	NotMQTT    bool      `cbor:"11,keyasint,omitempty"`
	Packet     []byte    `cbor:"12,keyasint,omitempty"`
	Length     int       `cbor:"13,keyasint,omitempty"`
	Open       int       `cbor:"14,keyasint,omitempty"`
}

// Closing reports whether a close frame was sent. Such a stream has no State.
func (s *Stream) Closing() bool { return s.flags&closeSent != 0 }

// State returns the position of the stream in both directions. It is valid until the stream is used again.
func (s *Stream) State() *State {
	st := &State{
		Header: s.header[:s.headerLen], Rest: s.rest, Op: s.op, Mask: s.mask, Offset: s.offset,
		Fragmented: s.flags&fragmented != 0, NotMQTT: s.flags&notMQTT != 0,
	}
	if r := s.rare; r != nil {
		st.Input, st.Control, st.PongDue, st.Pong = r.input, r.control, r.pong != nil, r.pong
		st.Packet, st.Length, st.Open = r.packet, r.length, r.open
	}
	return st
}

// Validate rejects a state from which a Stream cannot continue.
func (st *State) Validate() error {
	_, complete := new(Stream).gather(st.Header)
	switch {
	case complete, st.Rest < 0, st.Offset > 3, len(st.Pong) > ws.MaxControlFramePayloadSize,
		st.Op.IsControl() && st.Rest > int64(ws.MaxControlFramePayloadSize-len(st.Control)):
		return errors.New("invalid position in a WebSocket frame")
	case st.Open < 0, st.Length > maxWhole, st.Length != 0 && st.Length <= len(st.Packet),
		st.Length == 0 && len(st.Packet) > 4:
		return errors.New("invalid position in a WebSocket message")
	}
	return nil
}

// RestoreStream is NewStream for a stream that continues from a valid state.
func RestoreStream(c Conn, st *State, o *Options) *Stream {
	s := NewStream(c, st.Input, o)
	s.headerLen = uint8(copy(s.header[:], st.Header))
	s.rest, s.op, s.mask, s.offset = st.Rest, st.Op, st.Mask, st.Offset
	if st.Fragmented {
		s.flags |= fragmented
	}
	if st.NotMQTT {
		s.flags |= notMQTT
	}
	if st.Rest > 0 && st.Op.IsControl() {
		s.seldom().control = append([]byte{}, st.Control...)
	}
	if st.PongDue {
		s.seldom().pong = append([]byte{}, st.Pong...)
	}
	if len(st.Packet) > 0 {
		s.hold(st.Packet, st.Length)
	}
	if st.Open > 0 {
		s.seldom().open = st.Open
	}
	return s
}
