package event

// Unwrap takes off the layer of the last Wrap. lower is what Lower returned before that. The layer must hold no bytes.
func (c *Conn) Unwrap(lower Stream) {
	if c.has(fClosed) {
		return
	}
	if _, bare := lower.(*socketStream); bare {
		lower = nil
	}
	c.x.top = lower
	c.shrink()
}

// Wake has Readable delivered because the top layer has bytes that did not come from the socket.
func (c *Conn) Wake() {
	c.flags |= fTopRead
	c.Resume()
}

// Closed reports whether the owner has closed the connection.
func (c *Conn) Closed() bool { return c.has(fClosed) }
