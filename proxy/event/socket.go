package event

import (
	"net"
	"net/netip"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/internal/seam"
)

// socket is what both pollers have in common: calls that never block. It may be used by one goroutine at a time, the loop or
// a handshake.
type socket struct {
	fd   int32
	port *port // nil: fd counts
}

func (c *Conn) socket() socket {
	if c.x == nil {
		return socket{fd: c.fd}
	}
	return socket{fd: c.fd, port: c.x.port}
}

func (s socket) recv(p []byte) (int, error) {
	if s.port != nil {
		return s.port.recv(p)
	}
	if isSimulated(s.fd) {
		return receiveSimulated(s.fd, p)
	}
	return sysRecv(s.fd, p)
}

// send may keep the bytes for a moment with more, because others or the end follow at once.
func (s socket) send(p []byte, more bool) (int, error) {
	if s.port != nil {
		return s.port.send(p)
	}
	if isSimulated(s.fd) {
		seam.Sockets.Send(s.fd, p)
		return len(p), nil
	}
	return sysSend(s.fd, p, more)
}

// pending copies what recv would give into p, and leaves it there: n > 0, 0 for ErrAgain, or why nothing comes any more.
func (s socket) pending(p []byte) (int, error) {
	if s.port != nil {
		return s.port.peek(p)
	}
	return sysPeek(s.fd, p)
}

func (s socket) shutdown() {
	if s.port != nil {
		s.port.shutdown()
		return
	}
	if isSimulated(s.fd) {
		seam.Sockets.Shutdown(s.fd)
		return
	}
	sysShutdown(s.fd)
}

func (s socket) setTimeouts(userTimeout time.Duration, k net.KeepAliveConfig) error {
	if s.port != nil {
		return s.port.setKeepAlive(k)
	}
	return sysTimeouts(s.fd, userTimeout, k)
}

// reset makes close send a reset.
func (s socket) reset() {
	if s.port != nil {
		s.port.reset()
		return
	}
	sysReset(s.fd)
}

func (s socket) close() {
	if s.port != nil {
		s.port.close()
		return
	}
	if isSimulated(s.fd) {
		seam.Sockets.Close(s.fd)
		return
	}
	sysClose(s.fd)
}

// inFlight is what the kernel has of ours and the peer has not acknowledged.
func (s socket) inFlight() int {
	if s.port != nil {
		return s.port.inFlight()
	}
	return sysOutq(s.fd)
}

// failure takes the socket's pending error.
func (s socket) failure() error {
	if s.port != nil {
		return s.port.failure()
	}
	return sysError(s.fd)
}

func (s socket) remote() netip.AddrPort {
	if s.port != nil {
		return s.port.remote()
	}
	return sysPeer(s.fd)
}

// wantOut asks for an event once the socket takes something again.
func (c *Conn) wantOut() {
	if !c.has(fWantOut) {
		c.flags |= fWantOut
		if c.has(fKnown) && c.loop.poll.ep != nil {
			c.loop.poll.ep.modify(c)
		}
	}
}

// register makes the connection known to the poller, at the end of the round in which it came.
func (c *Conn) register() {
	if c.has(fConnecting) || c.x != nil && len(c.x.out) > 0 {
		c.flags |= fWantOut
	}
	c.flags |= fKnown
	if c.loop.poll.ep == nil {
		return // a port posts its events by itself
	}
	if isSimulated(c.fd) {
		c.watchSimulated()
		return
	}
	if c.has(fConnecting) && !c.has(fTried) {
		sysAcknowledge(c.fd)
	}
	if c.has(fReused) {
		if c.has(fWantOut) && !c.has(fHasOut) {
			c.loop.poll.ep.modify(c)
		}
		return
	}
	if err := c.loop.poll.ep.add(c); err != nil {
		_ = c.writeFailed(err)
	}
}

// adopt puts a connection into the loop's table, with its first flags. On the loop only.
func (l *Loop) adopt(s socket, f flags) *Conn {
	c := &Conn{loop: l, fd: s.fd, flags: f}
	if s.port != nil {
		c.x = &extra{port: s.port}
		s.port.conn = c
	}
	l.conns.add(c)
	l.load.Add(1)
	l.fresh = append(l.fresh, c)
	return c
}
