package event

import (
	"container/list"
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/tlsrecord"
)

// handshake is a TLS handshake from StartTLS until done. It begins on the loop, which waits for the first byte (server) or
// for the connection (client) and then for a slot; then a goroutine has the socket; then the loop again.
type handshake struct {
	conn     *Conn // of the loop alone
	socket   socket
	config   *tls.Config
	server   bool
	ciphers  *tlsrecord.Cache     // nil: the connection stays with crypto/tls
	agreed   *tls.ConnectionState // after success
	done     func(*tls.ConnectionState, error)
	deadline Timer
	asked    bool // for a slot
	slots    *slots

	unreported int // bytes; see countReceived

	// Guarded by slots.mu.
	entry  *list.Element // in slots.wait
	quiet  *list.Element // in slots.quiet
	silent time.Time     // since when the peer is waited for

	mu      sync.Mutex // guards what follows; nothing is locked under it
	changed sync.Cond
	running bool // the goroutine has the socket
	closed  bool // the connection was closed: the goroutine closes the socket
	late    bool
	ousted  bool // see slots.oust
	ready   bool // the socket may be ready again
	unread  []byte
	began   bool

	// drained says that the goroutine's last read emptied the socket, so the next one can wait for an event. That does not
	// hold after peerEnded, because the end of the stream may have shared its event with the last bytes.
	drained   bool
	peerEnded atomic.Bool
}

// StartTLS runs a handshake, in the server's role or the client's, and then calls done on the loop: with what was agreed,
// and Read and Write are those of the TLS stream from then on, or with why not; the owner then closes. Until then the
// handler is told nothing. A server takes one of Options.Handshakes only when the whole ClientHello has come, so that a silent
// peer costs none, and gives it up to another one if its peer says nothing more (ErrHandshakeOusted). After Close done is not called. The state is valid during the call.
func (c *Conn) StartTLS(config *tls.Config, server bool, deadline time.Time, done func(*tls.ConnectionState, error)) {
	if c.has(fClosed) {
		return
	}
	c.sendQueued() // the handshake's goroutine uses the socket directly
	c.keepAhead()
	x := c.extra()
	h := &handshake{conn: c, socket: c.socket(), config: config, server: server, done: done, unread: x.unread, slots: &c.loop.group.clients}
	if server {
		h.slots = &c.loop.group.servers
	}
	h.changed.L = &h.mu
	h.deadline.Fire = h.expire
	x.handshake, x.unread = h, nil
	c.flags |= fHandshake | fDueRead
	c.loop.Arm(&h.deadline, deadline)
	c.queue() // signal looks whether it can begin
}

// HandshakeBegan tells whether any byte came during StartTLS: without one the peer was no more than a probe.
func (c *Conn) HandshakeBegan() bool { return c.has(fBegan) }

// signal takes in that the socket may be ready.
func (h *handshake) signal(c *Conn) {
	c.flags &^= fDueRead | fDueWrite
	h.peerEnded.Store(c.has(fEnded | fBroken))
	if !h.asked {
		h.begin(c)
		return
	}
	h.mu.Lock()
	h.ready = true
	h.mu.Unlock()
	h.changed.Signal()
}

// begin asks for a slot when the time has come.
func (h *handshake) begin(c *Conn) {
	switch {
	case c.has(fFailed) || c.x.err != nil:
		h.end(nil, c.x.err)
		return
	case c.has(fConnecting) || len(c.x.out) > 0:
		return
	}
	if h.server && !h.heard(c) {
		return
	}
	h.asked = true
	c.loop.group.recentHandshakes.Add(1)
	h.slots.take(h)
}

// heard tells whether the peer has said enough for a slot. One that has left without a byte is at its end.
func (h *handshake) heard(c *Conn) bool {
	b := c.loop.buffer[:]
	h.readHello(b[:aheadBytes])
	n := copy(b, h.unread)
	if !wholeHello(b[:n]) {
		h.drained = false
		more, err := h.socket.pending(b[n:])
		if err != nil && n == 0 {
			h.end(nil, err)
			return false
		}
		n += more
		final := err != nil || c.has(fEnded|fBroken) || c.x.port != nil // a port has no more than one read of it
		if n == 0 || !final && !wholeHello(b[:n]) {
			h.began = n > 0 // no goroutine has it yet
			c.flags &^= fCanRead
			return false
		}
	}
	h.began = true
	return true
}

// readHello reads the first bytes, which usually are the whole ClientHello. Any rest stays in the kernel until the
// handshake has a slot. An error needs no handling: heard then finds the end of the stream.
func (h *handshake) readHello(buffer []byte) {
	if len(h.unread) == 0 && h.socket.port == nil {
		n, _ := h.socket.recv(buffer)
		h.unread, h.drained = append(h.unread, buffer[:n]...), n < len(buffer)
	}
}

// wholeHello tells whether the first record is there, or can't be one: a peer that sends the beginning of a ClientHello and waits keeps no slot
// from others.
func wholeHello(b []byte) bool {
	const handshakeRecord, header, most = 22, 5, 16 << 10 // RFC 8446 §5.1
	switch {
	case len(b) == 0:
		return false
	case b[0] != handshakeRecord:
		return true
	case len(b) < header:
		return false
	}
	length := int(binary.BigEndian.Uint16(b[3:]))
	return length > most || len(b) >= min(header+length, BufferBytes)
}

// start is called with a slot, on any goroutine. The slot is given on when there is nothing to do any more.
func (h *handshake) start() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed || h.late {
		return false
	}
	h.running = true
	select {
	case h.slots.work <- h:
	default:
		h.conn.loop.group.joining.Go(func() { h.slots.serve(h) })
	}
	return true
}

// restAfter is how long a goroutine waits for another handshake. A stack that has grown for one serves the next as well: growing it is several
// per cent of what a handshake costs.
const restAfter = time.Second

// serve is the goroutine of handshakes, one after the other.
func (s *slots) serve(h *handshake) {
	rest := time.NewTimer(restAfter)
	defer rest.Stop()
	for {
		h.run()
		rest.Reset(restAfter)
		select {
		case h = <-s.work:
		case <-rest.C:
			return
		case <-s.closed:
			return
		}
	}
}

// negotiate runs the handshake and returns the layer that follows it.
func (h *handshake) negotiate(shim *tlsSocket) (*tlsStream, error) {
	if h.ciphers != nil {
		r, err := tlsrecord.Handshake(shim, h.config, h.server, h.ciphers)
		if h.agreed = &r.Agreed; r.Conn == nil {
			return &tlsStream{tls: r.Fallback, obstacle: r.Obstacle, conn: h.conn}, err
		}
		return &tlsStream{tls: r.Conn, conn: h.conn}, nil
	}
	var t *tls.Conn
	if h.server {
		t = tls.Server(shim, h.config)
	} else {
		t = tls.Client(shim, h.config)
	}
	err := t.Handshake()
	h.agreed = new(t.ConnectionState())
	return &tlsStream{tls: t, obstacle: tlsrecord.ObstacleOff, conn: h.conn}, err
}

// run works on a handshake.
func (h *handshake) run() {
	shim := &tlsSocket{handshake: h}
	t, err := h.negotiate(shim)
	l := h.conn.loop
	h.slots.give(h)
	h.mu.Lock()
	h.running = false
	closed := h.closed
	h.mu.Unlock()
	if closed {
		h.socket.close()
		return
	}
	l.postBatched(func() { // a closed loop has closed the connection
		if h.conn.has(fClosed) {
			return
		}
		if err != nil {
			h.end(nil, err)
			return
		}
		shim.handshake, shim.conn = nil, h.conn
		h.end(t, nil)
	})
}

// end gives the connection back to its owner, on the loop.
func (h *handshake) end(t *tlsStream, err error) {
	c := h.conn
	c.loop.Disarm(&h.deadline)
	h.mu.Lock()
	if h.began {
		c.flags |= fBegan
	}
	late, ousted, rest := h.late, h.ousted, h.unread
	empty := h.isSocketEmpty() && !h.ready
	h.mu.Unlock()
	c.x.handshake = nil
	c.flags &^= fHandshake
	c.flags |= fCanRead | fTopRead | fDueRead // the goroutine has read as it liked
	if t == nil {
		switch {
		case late:
			err = ErrHandshakeTimeout
		case ousted:
			err = ErrHandshakeOusted
		}
		h.done(nil, err)
		return
	}
	c.flags |= fCanWrite
	if empty {
		c.flags &^= fCanRead
	}
	c.x.unread = rest
	c.x.top, c.x.tls = t, t
	h.done(h.agreed, nil)
	c.queue()
}

// expire ends a handshake that took too long.
func (h *handshake) expire() {
	h.mu.Lock()
	h.late = true
	running := h.running
	h.mu.Unlock()
	if running {
		h.changed.Signal() // run comes back by itself
		return
	}
	h.slots.drop(h)
	h.end(nil, ErrHandshakeTimeout)
}

// abandon is Close during a handshake. It tells whether the goroutine will close the socket.
func (h *handshake) abandon(l *Loop) bool {
	l.Disarm(&h.deadline)
	h.mu.Lock()
	h.closed = true
	running := h.running
	h.mu.Unlock()
	if running {
		h.changed.Signal()
		return true
	}
	h.slots.drop(h)
	return false
}

// await waits until the socket may be ready again.
func (h *handshake) await() error {
	h.slots.fallQuiet(h)
	defer h.slots.goOn(h)
	h.mu.Lock()
	defer h.mu.Unlock()
	for !h.ready && !h.closed && !h.late && !h.ousted {
		h.changed.Wait()
	}
	h.ready, h.drained = false, false
	switch {
	case h.closed:
		return net.ErrClosed
	case h.late:
		return ErrHandshakeTimeout
	case h.ousted:
		return ErrHandshakeOusted
	}
	return nil
}

func (h *handshake) isSocketEmpty() bool { return h.drained && !h.peerEnded.Load() }

func (h *handshake) read(p []byte) (int, error) {
	if len(h.unread) > 0 {
		h.mu.Lock()
		n := copy(p, h.unread)
		if h.unread, h.began = h.unread[n:], true; len(h.unread) == 0 {
			h.unread = nil // an empty slice would keep the ClientHello for the life of the connection
		}
		h.mu.Unlock()
		return n, nil
	}
	if h.isSocketEmpty() {
		if err := h.await(); err != nil {
			return 0, err
		}
	}
	for {
		n, err := h.socket.recv(p)
		switch {
		case n > 0:
			h.drained = n < len(p) && h.socket.port == nil
			if !h.began {
				h.mu.Lock()
				h.began = true
				h.mu.Unlock()
			}
			return n, nil
		case err == nil:
			return 0, io.EOF
		case err != ErrAgain:
			return 0, err
		}
		if err := h.await(); err != nil {
			return 0, err
		}
	}
}

func (h *handshake) write(p []byte) (int, error) {
	sent := 0
	for sent < len(p) {
		n, err := h.socket.send(p[sent:], false)
		sent += n
		if err == ErrAgain {
			h.conn.loop.Post(h.watchForRoom)
			err = h.await()
		}
		if err != nil {
			return sent, err
		}
	}
	return sent, nil
}

// watchForRoom runs on the loop, and only once the socket is full. Asking in advance would wake every handshake in vain.
func (h *handshake) watchForRoom() {
	if !h.conn.has(fClosed) {
		h.conn.wantOut()
	}
}
