package event

import (
	"io"
	"net"
	"net/netip"
)

// Conn is a connection on a loop. It belongs to whoever has it from accept or Dial, who closes it; but for Close by the
// group nobody else does. Its methods are for its loop only.
//
// It takes 48 bytes while nothing is held and nothing lies on top of the socket.
type Conn struct {
	loop    *Loop
	handler Handler
	x       *extra // what few connections have; nil: nothing of it
	fd      int32
	slot    uint32 // in Loop.conns
	gen     uint32
	flags   flags
}

// extra is what a connection has only at times, or with layers.
type extra struct {
	out       []byte     // held, in order, for the socket
	unread    []byte     // see Unread
	top       Stream     // nil: the socket
	tls       *tlsStream // top or a layer below it; nil without TLS
	handshake *handshake // under way, or nil
	port      *port      // of the portable poller, or nil
	err       error      // of a failed dial or of the first failed write
}

type flags uint32 // the highest byte is a kind of spares

const (
	fCanRead    flags = 1 << iota // the socket has not said EAGAIN since it was readable
	fCanWrite                     // the same for writing
	fTopRead                      // the top layer has not said ErrAgain since
	fEnded                        // the peer has ended its stream: read on until its end
	fBroken                       // the connection broke or both directions have ended
	fEOF                          // the end was read
	fConnecting                   //
	fTried                        // a write was tried while connecting
	fFailed                       // the dial failed
	fDueRead                      // Readable is to be delivered
	fDueWrite                     // Writable is to be delivered
	fQueued                       // in Loop.ready
	fWantOut                      // registered for writability
	fKnown                        // registered
	fFin                          // CloseWrite was called
	fFinSent                      // and has reached the socket
	fHandshake                    // events go to x.handshake
	fBegan                        // see HandshakeBegan
	fMore                         // ErrAgain means the next round, not the next event
	fAsked                        // AskPeer was called
	fOptioned                     // the socket has all its options
	fReused                       // the socket had other connections before, and is registered
	fHasOut                       // for writability too, though nobody asked in this life
	fClosed                       //
)

func (c *Conn) has(f flags) bool { return c.flags&f != 0 }

// Loop is the loop that the connection lives on.
func (c *Conn) Loop() *Loop { return c.loop }

// extra makes room for what the connection does not always have.
func (c *Conn) extra() *extra {
	if c.x == nil {
		c.x = &extra{}
	}
	return c.x
}

// shrink gives the room back.
func (c *Conn) shrink() {
	if x := c.x; x != nil && x.out == nil && x.unread == nil && x.top == nil && x.handshake == nil && x.port == nil && x.err == nil {
		c.x = nil
	}
}

// SetHandler makes h be told from now on: in this round or the next of Readable if something may be there, and of Writable
// if nothing is held.
func (c *Conn) SetHandler(h Handler) {
	c.handler = h
	if c.mayRead() {
		c.flags |= fDueRead
	}
	if !c.has(fConnecting|fFailed) && !c.Blocked() {
		c.flags |= fDueWrite
	}
	c.queue()
}

// Resume has Readable delivered in the next round if something may be there. It is how a handler stops before ErrAgain and
// goes on after others had their turn.
func (c *Conn) Resume() {
	if c.mayRead() {
		c.flags |= fDueRead
		c.queue()
	}
}

// mayRead tells whether a Read may give anything but ErrAgain.
func (c *Conn) mayRead() bool {
	switch {
	case c.has(fHandshake):
		return false
	case c.x == nil:
		return c.has(fCanRead)
	case c.x.top == nil:
		return c.has(fCanRead) || len(c.x.unread) > 0
	}
	return c.has(fTopRead)
}

func (c *Conn) queue() {
	if c.flags&(fDueRead|fDueWrite) != 0 && !c.has(fQueued|fClosed) {
		c.flags |= fQueued
		c.loop.ready = append(c.loop.ready, c)
	}
}

// signal takes in what became of the socket and passes it on. It is called by the pollers, outside of handlers.
func (c *Conn) signal(s flags) {
	if c.has(fClosed) {
		return
	}
	if s&(fCanRead|fEnded|fBroken) != 0 {
		c.flags |= fCanRead | fTopRead | fDueRead | s&(fEnded|fBroken)
	}
	if c.has(fConnecting) {
		c.sendQueued() // it may end the connecting
	}
	if c.has(fConnecting) {
		c.connected(s)
	} else if s&fCanWrite != 0 {
		c.flags |= fCanWrite
		c.drain()
	}
	c.deliver()
}

// connected takes in the first events of a dialled connection.
func (c *Conn) connected(s flags) {
	if s&fBroken != 0 {
		if err := c.socket().failure(); err != nil {
			c.fail(err)
			return
		}
	}
	if s&fCanWrite != 0 {
		c.flags &^= fConnecting
		c.flags |= fCanWrite | fDueWrite
		c.drain()
	}
}

// fail notes that the dial failed, which is delivered as Readable.
func (c *Conn) fail(err error) {
	x := c.extra()
	x.err, x.out = err, nil
	c.flags &^= fConnecting | fDueWrite
	c.flags |= fFailed | fCanRead | fTopRead | fDueRead
}

// deliver calls the handler for what is due.
func (c *Conn) deliver() {
	if c.has(fClosed) {
		return
	}
	if c.has(fHandshake) {
		c.x.handshake.signal(c)
		return
	}
	if c.handler == nil {
		return // SetHandler looks again
	}
	if c.has(fDueWrite) {
		c.sendQueued() // Writable promises that everything has gone out
	}
	var ev Events
	if c.has(fDueRead) && c.mayRead() {
		ev = Readable
	}
	if c.has(fDueWrite) {
		ev |= Writable
	}
	c.flags &^= fDueRead | fDueWrite
	if ev != 0 {
		c.handler.Ready(c, ev)
	}
}

// Read gives what is there: n > 0, or ErrAgain, or io.EOF at the end of the peer's stream, or why the connection is broken.
// Those after ErrAgain are told by Readable. At most one of n > 0 and an error.
func (c *Conn) Read(p []byte) (int, error) {
	if c.x == nil {
		return c.readSocket(p)
	}
	switch {
	case c.has(fClosed):
		return 0, net.ErrClosed
	case c.has(fHandshake):
		return 0, ErrAgain
	case c.x.top == nil:
		return c.readSocket(p)
	}
	n, err := c.x.top.Read(p)
	if err == ErrAgain { //nolint:errorlint // the sentinel itself, on the hot path
		if c.has(fMore) {
			c.flags &^= fMore
			c.Resume()
		} else {
			c.flags &^= fTopRead
		}
	}
	return n, err
}

func (c *Conn) readSocket(p []byte) (int, error) {
	if c.has(fClosed) {
		return 0, net.ErrClosed
	}
	if c.x != nil && len(c.x.unread) > 0 {
		n := copy(p, c.x.unread)
		if c.x.unread = c.x.unread[n:]; len(c.x.unread) == 0 {
			c.x.unread = nil
			c.shrink()
		}
		return n, nil
	}
	if c.has(fFailed) {
		return 0, c.x.err
	}
	if c.has(fEOF) {
		return 0, c.end()
	}
	if !c.has(fCanRead) {
		return 0, ErrAgain
	}
	n, err := c.receive(p)
	switch {
	case n > 0:
		// Less than there was room for: nothing more until the next event. If the end had been announced by then, that was
		// all before it; there will be no other event. An error has to be asked for.
		if n < len(p) && !c.has(fBroken) && (c.x == nil || c.x.err == nil) {
			if c.has(fEnded) && (c.x == nil || c.x.port == nil) {
				c.flags |= fEOF
			} else if !c.has(fEnded) {
				c.flags &^= fCanRead
			}
		}
		return n, nil
	case err == nil:
		c.flags |= fEOF
		return 0, c.end()
	case err == ErrAgain:
		if c.x != nil && c.x.err != nil && !c.x.port.reading() {
			return 0, c.x.err
		}
		c.flags &^= fCanRead
		return 0, ErrAgain
	}
	if x := c.extra(); x.err == nil {
		x.err = err
	}
	c.flags |= fEOF // and whatever comes, c.end has the error
	return 0, err
}

// end is what Read says at the end: a write may have taken the error away that the socket had for a read.
func (c *Conn) end() error {
	if c.x != nil && c.x.err != nil {
		return c.x.err
	}
	return io.EOF
}

// Connected is false while connecting and after a dial that failed.
func (c *Conn) Connected() bool { return !c.has(fConnecting | fFailed) }

// Err tells why a dial failed or a connection broke; nil as long as neither has been noticed.
func (c *Conn) Err() error {
	if c.x == nil {
		return nil
	}
	return c.x.err
}

// AtEnd tells that the peer's stream has been read to its end: the next Read gives io.EOF. It may be known with the last
// bytes already, and it may not.
func (c *Conn) AtEnd() bool { return c.has(fEOF) && c.x == nil }

// Gone tells, without reading, whether the peer has ended its stream, and whether the connection has broken, as far as that
// is known. A handler that does not read, because the other side takes nothing, has Readable delivered for it all the same.
func (c *Conn) Gone() (ended, broken bool) {
	return c.has(fEnded | fBroken | fEOF), c.has(fBroken) || c.x != nil && c.x.err != nil
}

// RemoteAddr is the peer's address as the socket has it; zero when it has none any more.
func (c *Conn) RemoteAddr() netip.AddrPort {
	if c.has(fClosed) {
		return netip.AddrPort{}
	}
	if c.loop.accepted == c {
		return c.loop.acceptedFrom
	}
	return c.socket().remote()
}

// Unread puts back in front what was read too much from the socket. It must come before any layer is put on. The
// connection keeps a copy.
func (c *Conn) Unread(p []byte) {
	if len(p) == 0 || c.has(fClosed) {
		return
	}
	x := c.extra()
	x.unread = append(append(make([]byte, 0, len(p)+len(x.unread)), p...), x.unread...)
}

// Wrap puts a layer on top: Read, Write, CloseWrite and HalfCloses go to s from now on, which reads and writes what Lower
// gave before.
func (c *Conn) Wrap(s Stream) {
	if c.has(fClosed) {
		return
	}
	if c.mayRead() {
		c.flags |= fTopRead
	}
	c.extra().top = s
}

// Lower is the top layer of now, for one that is about to be put on.
func (c *Conn) Lower() Stream {
	if c.x == nil || c.x.top == nil {
		return (*socketStream)(c)
	}
	return c.x.top
}

// socketStream is a connection below all layers.
type socketStream Conn

func (s *socketStream) Read(p []byte) (int, error) { return (*Conn)(s).readSocket(p) }
func (s *socketStream) Write(p []byte) error       { return (*Conn)(s).writeSocket(p, false) }
func (s *socketStream) CloseWrite()                { (*Conn)(s).closeWriteSocket() }
func (s *socketStream) HalfCloses() bool           { return true }
