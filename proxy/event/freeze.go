package event

import (
	"github.com/turnout-mqtt/turnout/proxy/internal/seam"
	"github.com/turnout-mqtt/turnout/proxy/tlsrecord"
)

// State is what another process needs, besides the socket, to continue a connection. The kernel knows the rest: it
// reports waiting bytes, the peer's end and errors again when the socket enters an epoll set.
type State struct {
	Held   []byte          `cbor:"1,keyasint,omitempty"`
	Unread []byte          `cbor:"2,keyasint,omitempty"`
	TLS    tlsrecord.State `cbor:"3,keyasint,omitempty"`
}

// CanFreeze reports whether the connections of the group can move to another process. That needs epoll.
func (g *Group) CanFreeze() bool { return g.loops[0].poll.ep != nil }

// Load returns the number of connections on the loop. Any goroutine may call it.
func (l *Loop) Load() int { return int(l.load.Load()) }

// Intact reports whether the connection is established, has had no error, and may still be written to.
func (c *Conn) Intact() bool {
	return !c.has(fConnecting|fFailed|fHandshake|fFin|fClosed) && c.Err() == nil
}

// Layer returns what Wrap has put on top of the socket or of TLS, nil for nothing.
func (c *Conn) Layer() Stream {
	if c.HasRecords() {
		return nil
	}
	return c.top()
}

// Freeze stops all use of an intact connection, and returns its state and descriptor. Until Thaw or Release the
// connection behaves as if it were closed, and even Group.Close leaves it alone. The state is valid for that long.
// Call it from a posted function.
func (c *Conn) Freeze() (st State, fd int, err error) {
	l := c.loop
	l.register()
	l.youth.end(l) // the other process sets no socket options
	if st.TLS, err = c.FreezeTLS(); err != nil {
		return State{}, -1, err
	}
	if c.x != nil {
		st.Held, st.Unread = c.x.out, c.x.unread
	}
	c.flags |= fClosed
	l.conns.set(c.slot, nil)
	if isSimulated(c.fd) {
		st.Unread, fd = seam.Sockets.Export(c.fd, st.Unread)
		return st, fd, nil
	}
	return st, int(c.fd), nil
}

// Restore makes a frozen connection of a socket from another process, without touching the socket. layer may be nil;
// otherwise its result goes on top. The connection owns fd unless there is an error.
func (l *Loop) Restore(st State, fd int, layer func(*Conn) Stream) (*Conn, error) {
	if seam.Sockets != nil {
		st.Unread, fd = seam.Sockets.Import(st.Unread, fd)
	}
	c := &Conn{loop: l, fd: int32(fd), flags: fOptioned}
	if len(st.Held) > 0 {
		c.hold(st.Held)
	} else {
		c.flags |= fCanWrite
	}
	c.Unread(st.Unread)
	if err := c.AdoptTLS(st.TLS); err != nil {
		return nil, err
	}
	if layer != nil {
		c.Wrap(layer(c))
	}
	c.flags |= fClosed
	l.conns.add(c)
	l.conns.set(c.slot, nil)
	l.load.Add(1)
	return c, nil
}

// Thaw continues a frozen connection. No other process may have used the socket since Freeze, or use it later.
func (c *Conn) Thaw(h Handler) {
	l := c.loop
	c.flags &^= fClosed
	c.ThawTLS()
	l.conns.set(c.slot, c)
	if c.has(fKnown) && !isSimulated(c.fd) {
		l.poll.ep.modify(c) // repeats the events that were dropped meanwhile
	} else {
		l.fresh = append(l.fresh, c)
	}
	c.flags |= fTopRead // no event announces bytes that have left the kernel
	c.SetHandler(h)
}

// Release closes this process's descriptor of a frozen connection. It sends nothing, so the peer notices nothing while
// another process has the socket.
func (c *Conn) Release() {
	l := c.loop
	c.DiscardTLS()
	if c.has(fKnown) {
		l.poll.ep.remove(c)
	}
	if isSimulated(c.fd) {
		seam.Sockets.Release(c.fd)
	}
	sysClose(c.fd)
	c.handler, c.x = nil, nil
	l.conns.remove(c)
	l.load.Add(-1)
}

// Pause stops accepting and leaves new connections in the socket's queue, where another process may take them. When it
// returns, no accept runs. It needs Group.CanFreeze, and must not be called on a loop or at the same time as Close.
func (ln *Listener) Pause() {
	ln.acceptSimulated(false)
	ln.group.each(func(l *Loop) { l.poll.ep.detach(ln) })
	ln.group.each(func(*Loop) {}) // one loop may have passed a connection to another
}
