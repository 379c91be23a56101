package preface

import (
	"bufio"
	"errors"
	"io"
	"net"
	"sync"

	"github.com/gobwas/ws"
	"github.com/gobwas/ws/wsutil"

	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// frameConn carries MQTT in binary frames (MQTT 5 §6). It sends one packet per frame, as many clients expect.
type frameConn struct {
	net.Conn
	frames    *wsutil.Reader
	inMessage bool

	mu  sync.Mutex // guards out: Read answers pings
	out *bufio.Writer
}

func newFrameConn(conn net.Conn) *frameConn {
	c := &frameConn{Conn: conn, frames: wsutil.NewServerSideReader(bufio.NewReader(conn)), out: bufio.NewWriter(conn)}
	c.frames.OnIntermediate = c.answerControl
	return c
}

func (c *frameConn) Read(p []byte) (n int, err error) {
	for n == 0 && err == nil && len(p) > 0 {
		if !c.inMessage {
			err = c.beginMessage()
		} else if n, err = c.frames.Read(p); err == io.EOF {
			c.inMessage, err = false, nil
		}
	}
	return n, err
}

func (c *frameConn) beginMessage() error {
	switch h, err := c.frames.NextFrame(); {
	case err != nil:
		return err
	case h.OpCode.IsControl():
		return c.answerControl(h, c.frames)
	case h.OpCode != ws.OpBinary:
		return errors.New("the WebSocket frame is not binary")
	}
	c.inMessage = true
	return nil
}

func (c *frameConn) answerControl(h ws.Header, r io.Reader) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return errors.Join(wsutil.ControlFrameHandler(c.out, ws.StateServerSide)(h, r), c.out.Flush())
}

func (c *frameConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for rest := p; len(rest) > 0; {
		size, ok, _ := mqtt.PacketLength(rest, len(rest))
		if !ok {
			size = len(rest)
		}
		if err := ws.WriteFrame(c.out, ws.NewBinaryFrame(rest[:size])); err != nil {
			return 0, err
		}
		rest = rest[size:]
	}
	return len(p), c.out.Flush()
}
