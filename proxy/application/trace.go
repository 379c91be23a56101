package application

import (
	"context"
	"fmt"
	"io"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/internal/trace"
)

// offerToTraces lets traces see the connection. It returns the reader to use in place of in, and a function that takes
// the result of serve.
func (s *session) offerToTraces(connect []byte, in io.Reader) (io.Reader, func(refused error)) {
	if s.srv.opts.Traces == nil {
		return in, func(error) {}
	}
	stream := s.srv.opts.Traces.OpenStream(trace.Client{
		Key: fsm.DeviceKey(s.key.ClientID), Listener: s.listener.Name, Remote: s.client.Remote, Version: s.connect.Version,
	}, connect, s.client.Conn, in)
	s.client.Conn = stream
	return stream, func(refused error) {
		if refused != nil {
			stream.End("not connected: " + refused.Error())
		} else {
			stream.End(fmt.Sprint("ended: ", context.Cause(s.ctx)))
		}
	}
}

// traceFailure explains a message that did not get through. The PUBACK of a dropped one looks like a success.
func (s *session) traceFailure(event, text string) {
	if stream, ok := s.client.Conn.(*trace.Stream); ok {
		stream.Note(event + ": " + text)
	}
}
