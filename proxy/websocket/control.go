package websocket

import (
	"errors"
	"io"

	"github.com/gobwas/ws"
)

// mostHeld is how many bytes may wait for a peer before its pings are no longer answered one by one.
const mostHeld = 64 << 10

// Reasons of a *Violation, as labels of metrics.
const (
	// The WebSocket client sent a text frame [MQTT-6.0.0-1]. Update its library.
	ReasonText = "ws_text"
	// The WebSocket client sent an unmasked frame (RFC 6455 §5.1). Update its library.
	ReasonUnmasked = "ws_unmasked"
	// The WebSocket client sent reserved bits, as of compressed frames, or a reserved opcode (RFC 6455 §5.2). Update its
	// library.
	ReasonReserved = "ws_reserved"
	// The WebSocket client sent a frame above the size limit. Update its library.
	ReasonOversized = "ws_oversized"
	// The WebSocket client sent a control frame that is fragmented or longer than 125 bytes (RFC 6455 §5.5). Update its library.
	ReasonControl = "ws_control"
	// The WebSocket client sent a continuation of nothing, or a new message inside of another (RFC 6455 §5.4). Update its
	// library.
	ReasonContinuation = "ws_continuation"
	// The WebSocket client sent very many frames without payload at once. Update its library.
	ReasonFlood = "ws_flood"
)

// Violation is what a peer sent against the rules. The connection is of no more use.
type Violation struct {
	Reason string        // one of the constants
	Code   ws.StatusCode // of the close frame that was sent
}

// Error implements error.
func (v *Violation) Error() string { return "read websocket: " + v.Reason }

var (
	violationText         = &Violation{ReasonText, ws.StatusUnsupportedData}
	violationUnmasked     = &Violation{ReasonUnmasked, ws.StatusProtocolError}
	violationReserved     = &Violation{ReasonReserved, ws.StatusProtocolError}
	violationOversized    = &Violation{ReasonOversized, ws.StatusMessageTooBig}
	violationControl      = &Violation{ReasonControl, ws.StatusProtocolError}
	violationContinuation = &Violation{ReasonContinuation, ws.StatusProtocolError}
	violationFlood        = &Violation{ReasonFlood, ws.StatusPolicyViolation}
)

// violationOf names what the library found wrong with a header.
func violationOf(err error) *Violation {
	switch {
	case errors.Is(err, ws.ErrProtocolMaskRequired):
		return violationUnmasked
	case errors.Is(err, ws.ErrProtocolControlPayloadOverflow), errors.Is(err, ws.ErrProtocolControlNotFinal):
		return violationControl
	case errors.Is(err, ws.ErrProtocolContinuationExpected), errors.Is(err, ws.ErrProtocolContinuationUnexpected):
		return violationContinuation
	}
	return violationReserved
}

// violate sends the close frame of v and returns v.
func (s *Stream) violate(v *Violation) error {
	s.sendClose(v.Code)
	return v
}

// controlled acts on the control frame that is complete. The error is io.EOF for a close frame.
func (s *Stream) controlled() error {
	payload := s.rare.control
	s.rare.control = nil
	switch s.op {
	case ws.OpPing:
		s.rare.pong = payload // in place of an earlier one: the last alone needs an answer (RFC 6455 §5.5.3)
	case ws.OpClose:
		s.answerClose(payload)
		return io.EOF
	}
	return nil
}

// answerPing sends the pong that is due, unless the peer does not read: then the last one due waits for the next Read or
// Write, so that pings without end cannot fill the memory with their answers.
func (s *Stream) answerPing() {
	if s.rare == nil || s.rare.pong == nil {
		return
	}
	f := framePool.Get().(*frames)
	defer f.free()
	if s.addPong(f); f.Len() > 0 {
		_ = s.lower.Write(f.Bytes()) // a broken connection shows in the next Read
	}
}

// addPong puts the pong that is due into f, if there is one and room for it.
func (s *Stream) addPong(f *frames) {
	r := s.rare
	if r == nil || r.pong == nil || s.flags&closeSent == 0 && s.conn.Held() > mostHeld {
		return
	}
	if s.flags&closeSent == 0 {
		f.add(ws.OpPong, r.pong)
	}
	r.pong = nil
}

// answerClose echoes the status code of a close frame (RFC 6455 §5.5.1).
func (s *Stream) answerClose(payload []byte) {
	code, text := ws.ParseCloseFrameData(payload)
	switch {
	case len(payload) == 0:
		code = ws.StatusNormalClosure
	case len(payload) == 1, ws.CheckCloseFrameData(code, text) != nil:
		code = ws.StatusProtocolError
	}
	s.sendClose(code)
}

// sendClose sends a close frame, once, behind what is left of an unfinished packet.
func (s *Stream) sendClose(code ws.StatusCode) {
	if s.flags&closeSent != 0 {
		return
	}
	s.flags |= closeSent
	f := framePool.Get().(*frames)
	defer f.free()
	s.addUnfinished(f)
	f.add(ws.OpClose, ws.NewCloseFrameBody(code, ""))
	_ = s.lower.Write(f.Bytes()) // a broken connection shows in the next Read
}
