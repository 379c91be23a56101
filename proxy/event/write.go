package event

import (
	"net"
	"syscall"
)

// Write takes everything. What the socket does not take now is copied and held, and Writable tells when it has gone out.
// Everything is held while connecting. An error says that the connection is broken; Readable follows, for what the peer
// sent before and then for the error.
func (c *Conn) Write(p []byte) error {
	if c.x != nil && c.x.top != nil {
		if c.has(fClosed) {
			return net.ErrClosed
		}
		return c.x.top.Write(p)
	}
	return c.writeSocket(p, false)
}

func (c *Conn) writeSocket(p []byte, more bool) error {
	c.sendQueued()
	switch {
	case c.has(fClosed):
		return net.ErrClosed
	case c.x != nil && c.x.err != nil && !c.has(fFailed):
		return c.x.err
	case c.has(fFailed):
		return nil // Readable is on its way
	case c.has(fFin):
		return syscall.EPIPE
	}
	if c.has(fConnecting) && !c.has(fTried) && c.x == nil {
		// On a near network the connection is often established when connect(2) returns, though it says EINPROGRESS.
		c.flags |= fTried
		if !c.queueWrite(p) {
			n, err := c.socket().send(p, false)
			c.finishFirstSend(p, n, err)
		}
		return nil
	}
	if c.has(fCanWrite) && (c.x == nil || len(c.x.out) == 0) {
		if !more && c.queueWrite(p) {
			return nil
		}
		n, err := c.sendAll(p, more)
		if err != nil {
			return c.writeFailed(err)
		}
		p = p[n:]
	}
	if len(p) > 0 {
		c.hold(p)
	}
	return nil
}

// finishFirstSend takes in the result of a write that was tried while connecting.
func (c *Conn) finishFirstSend(p []byte, n int, err error) {
	switch {
	case n > 0:
		c.flags &^= fConnecting
		c.flags |= fDueWrite
		if n == len(p) {
			c.flags |= fCanWrite
		}
		c.queue()
	case err != nil && err != ErrAgain:
		c.fail(err)
		c.queue()
		return
	}
	if n < len(p) {
		c.hold(p[n:])
	}
}

// sendAll sends until the socket takes no more.
func (c *Conn) sendAll(p []byte, more bool) (int, error) {
	sent := 0
	for sent < len(p) {
		n, err := c.socket().send(p[sent:], more)
		sent += n
		if err == ErrAgain || err == nil && sent < len(p) {
			c.flags &^= fCanWrite
			c.wantOut()
			return sent, nil
		}
		if err != nil {
			return sent, err
		}
	}
	return sent, nil
}

// writeFailed notes the error and makes sure that a handler learns of it by reading.
func (c *Conn) writeFailed(err error) error {
	x := c.extra()
	x.err, x.out = err, nil
	c.flags |= fCanRead | fTopRead | fDueRead
	c.queue()
	return err
}

func (c *Conn) hold(p []byte) {
	x := c.extra()
	x.out = append(x.out, p...)
}

// drain sends what is held, and then the end if that is wanted. When nothing is left, Writable is due, which the caller delivers.
func (c *Conn) drain() {
	held := false
	if c.x != nil && len(c.x.out) > 0 {
		held = true
		n, err := c.sendAll(c.x.out, false)
		if err != nil {
			_ = c.writeFailed(err)
			return
		}
		if n < len(c.x.out) {
			c.x.out = c.x.out[n:]
			return
		}
		c.x.out = nil
		c.shrink()
	}
	c.finish()
	if held || c.has(fDueWrite) || c.x != nil && c.x.port != nil {
		if c.flags &^= fDueWrite; c.Held() == 0 {
			c.flags |= fDueWrite
		}
	}
}

// finish ends the stream towards the peer once everything before that is with the socket.
func (c *Conn) finish() {
	if c.has(fFin) && !c.has(fFinSent|fConnecting|fFailed) && (c.x == nil || len(c.x.out) == 0) {
		c.flags |= fFinSent
		c.socket().shutdown()
	}
}

// Held is how many bytes of Write have not been taken by the socket.
func (c *Conn) Held() int {
	c.sendQueued()
	return c.heldBytes()
}

// Blocked reports whether a writer should wait for Writable. Unlike Held, it leaves a write in its batch, so false does
// not mean that the socket has taken everything.
func (c *Conn) Blocked() bool { return c.heldBytes() > 0 }

func (c *Conn) heldBytes() int {
	if c.x == nil {
		return 0
	}
	n := len(c.x.out)
	if c.x.port != nil {
		n += c.x.port.pending()
	}
	return n
}

// Unsent is how many bytes of Write the peer's kernel has not acknowledged; other than on Linux only what is held.
func (c *Conn) Unsent() int {
	if c.has(fClosed | fFailed) {
		return 0
	}
	return c.Held() + c.socket().inFlight()
}

// WriteLast is Write and CloseWrite. On a bare socket the end leaves in one segment with the bytes.
func (c *Conn) WriteLast(p []byte) error {
	if c.top() != nil {
		err := c.Write(p)
		c.CloseWrite()
		return err
	}
	err := c.writeSocket(p, true)
	c.closeWriteSocket()
	return err
}

// Flush passes on what the top layer holds until more is written. It is for a stream that breaks off.
func (c *Conn) Flush() {
	if t, ok := c.top().(interface{ Flush() }); ok {
		t.Flush()
	}
}

// CloseWrite ends the stream towards the peer behind what is held: TLS close_notify where there is TLS (RFC 8446 §6.1),
// then the half-close of TCP.
func (c *Conn) CloseWrite() {
	if c.has(fClosed) {
		return
	}
	if c.x != nil && c.x.top != nil {
		c.x.top.CloseWrite()
		return
	}
	c.closeWriteSocket()
}

func (c *Conn) closeWriteSocket() {
	if !c.has(fFin | fClosed) {
		c.sendQueued()
		c.flags |= fFin
		c.finish()
	}
}

// HalfCloses tells whether the peer may go on sending after CloseWrite.
func (c *Conn) HalfCloses() bool {
	return c.x == nil || c.x.top == nil || c.x.top.HalfCloses()
}

// Close closes the connection now. What is held is dropped, no handler is called any more. It is idempotent.
func (c *Conn) Close() { c.close(false) }

// Abort closes the connection with a reset. Where the kernel does not tell what the peer has acknowledged (other than Linux) it
// is Close, since a reset might overtake bytes that nobody knows of.
func (c *Conn) Abort() { c.close(true) }

func (c *Conn) close(reset bool) {
	if c.has(fClosed) {
		return
	}
	x := c.x
	if t, ok := c.top().(*tlsStream); ok && !reset && len(x.out) == 0 && x.err == nil && !c.has(fFin) {
		t.notify()
	}
	c.sendQueued()
	if reset {
		c.socket().reset()
	}
	c.flags |= fClosed
	c.handler = nil
	c.loop.conns.remove(c)
	c.loop.load.Add(-1)
	s := c.socket()
	c.x = nil
	if x != nil && x.handshake != nil && x.handshake.abandon(c.loop) {
		return // its goroutine closes the socket
	}
	if !c.queueClose() {
		s.close()
	}
}

func (c *Conn) top() Stream {
	if c.x == nil {
		return nil
	}
	return c.x.top
}
