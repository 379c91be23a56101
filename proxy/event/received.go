package event

// TLS buffers incomplete messages where the owner of a connection cannot see them. This file lets the owner estimate them.

// handshakeStep is more than an ordinary handshake receives.
const handshakeStep = 8 << 10

// HandshakeWatcher is a Handler that wants to know of large TLS handshakes.
type HandshakeWatcher interface {
	// HandshakeGrew is called on the loop when the handshake of c has received several more kilobytes. It may close c.
	HandshakeGrew(c *Conn, bytes int)
}

// countReceived runs on the goroutine of the handshake.
func (h *handshake) countReceived(n int) {
	if h.unreported += n; h.unreported < handshakeStep {
		return
	}
	c, bytes := h.conn, h.unreported
	h.unreported = 0
	c.loop.Post(func() {
		if watcher, ok := c.handler.(HandshakeWatcher); ok && !c.has(fClosed) {
			watcher.HandshakeGrew(c, bytes)
		}
	})
}

// ReadCounting is Read. It also returns how many bytes TLS took from the socket meanwhile.
func (c *Conn) ReadCounting(p []byte) (n, encrypted int, err error) {
	c.loop.encrypted = 0
	n, err = c.Read(p)
	return n, c.loop.encrypted, err
}
