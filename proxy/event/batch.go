package event

import (
	"syscall"

	"github.com/turnout-mqtt/turnout/proxy/event/uring"
)

const (
	// aheadBytes is how much is read ahead from one socket, and the longest write that is queued. Larger transfers
	// gain little from sharing a system call.
	aheadBytes = 2 << 10
	// queueBytes is the room for all queued writes of a batch.
	queueBytes = 32 << 10
)

// ring makes several calls at once; see uring.Ring.
type ring interface {
	Run(calls []uring.Call) int
	Close()
}

// batch saves system calls while a loop serves several events. It reads from all their sockets before the handlers
// run, and sends what the handlers wrote after the last one. Outside of that it is empty, so timers and posted functions
// find every byte in the kernel or in its Conn.
//
// Handlers need not know about it: whatever depends on the result of a queued write sends that write first.
type batch struct {
	ring  ring // nil: plain system calls only
	least int  // fewer calls are cheaper without the ring
	open  bool // handlers are running, and their writes are queued

	reads, writes callList
	ahead         []byte // aheadBytes for each read
	queued        []byte // the data of the writes
}

// callList has at most one call for each connection.
type callList struct {
	n     int
	calls [uring.MaxCalls]uring.Call
	conns [uring.MaxCalls]*Conn // nil: the call is dealt with
	// bySlot finds the call of a connection, because Conn has no room for an index. Of two connections with the same
	// entry, the second makes a plain call. Stale entries do no harm: find compares the connection.
	bySlot [4096]uint8
}

func (l *callList) entry(c *Conn) *uint8 { return &l.bySlot[c.slot%uint32(len(l.bySlot))] }

// add reports whether there was room for the call.
func (l *callList) add(c *Conn, call uring.Call) bool {
	entry := l.entry(c)
	if other := l.conns[*entry]; l.n == len(l.calls) || other != nil && l.entry(other) == entry {
		return false
	}
	*entry, l.conns[l.n], l.calls[l.n] = uint8(l.n), c, call
	l.n++
	return true
}

// find returns the connection's call, or nil.
func (l *callList) find(c *Conn) *uring.Call {
	if l.n == 0 || l.conns[*l.entry(c)] != c {
		return nil
	}
	return &l.calls[*l.entry(c)]
}

// remove drops the call that find has returned.
func (l *callList) remove(c *Conn) { l.conns[*l.entry(c)] = nil }

// pays reports whether n calls should go through the ring.
func (b *batch) pays(n int) bool { return b.ring != nil && n >= b.least }

// planRead adds a read for a connection that has become readable. It leaves out one whose handler has stopped reading:
// its bytes must stay in the kernel to hold the peer back.
func (b *batch) planRead(c *Conn) {
	if c.has(fCanRead|fEOF|fConnecting|fHandshake) || c.x != nil && len(c.x.unread) > 0 {
		return
	}
	b.reads.add(c, uring.Call{Op: uring.Recv, FD: c.fd, Data: b.ahead[b.reads.n*aheadBytes:][:aheadBytes]})
}

// begin makes the planned reads and starts to queue writes.
func (b *batch) begin() {
	made := b.run(b.reads.calls[:b.reads.n])
	for i, c := range b.reads.conns[:b.reads.n] {
		call := &b.reads.calls[i]
		call.Data = call.Data[:call.N]
		if i >= made || call.Err != 0 {
			b.reads.remove(c)
			c.keepError(errorOf(call))
		}
	}
	b.open = true
}

// end sends the queued writes, and gives each connection the bytes that its handler did not read.
func (b *batch) end() {
	b.open = false
	for _, c := range b.reads.conns[:b.reads.n] {
		if c != nil {
			c.keepAhead()
		}
	}
	b.reads.n = 0

	w, n := &b.writes, 0
	for i, c := range w.conns[:w.n] {
		if c != nil {
			w.conns[i] = nil
			w.conns[n], w.calls[n] = c, w.calls[i]
			n++
		}
	}
	w.n = 0
	made := b.run(w.calls[:n])
	for i, c := range w.conns[:n] {
		w.conns[i] = nil
		switch call := &w.calls[i]; {
		case call.Op == uring.Close:
			if i >= made {
				sysClose(call.FD)
			}
		case i >= made || call.Err == syscall.EINTR:
			c.sendLate(call.Data)
		default:
			c.finishSend(call.Data, call.N, errorOf(call))
		}
	}
	b.queued = b.queued[:0]
}

// run returns how many of the calls the ring has made.
func (b *batch) run(calls []uring.Call) int {
	if !b.pays(len(calls)) {
		return 0
	}
	return b.ring.Run(calls)
}

func errorOf(call *uring.Call) error {
	switch call.Err {
	case 0:
		return nil
	case syscall.EAGAIN, syscall.EINTR:
		return ErrAgain
	}
	return call.Err
}

// receive reads from the socket, beginning with what was read ahead. As with recv(2), fewer bytes than p has room for
// mean that the socket is empty, and none mean the end of the stream.
func (c *Conn) receive(p []byte) (int, error) {
	reads := &c.loop.batch.reads
	call := reads.find(c)
	if call == nil || len(p) == 0 {
		return c.socket().recv(p)
	}
	n := copy(p, call.Data)
	if call.Data = call.Data[n:]; len(call.Data) > 0 {
		return n, nil
	}
	reads.remove(c)
	if call.N == aheadBytes {
		more, err := c.socket().recv(p[n:])
		c.keepError(err)
		n += more
	}
	return n, nil
}

// keepError saves an error for the next Read, because the kernel reports it only once.
func (c *Conn) keepError(err error) {
	if err != nil && err != ErrAgain && c.Err() == nil {
		c.extra().err = err
	}
}

// keepAhead moves what was read ahead into the connection.
func (c *Conn) keepAhead() {
	reads := &c.loop.batch.reads
	if call := reads.find(c); call != nil {
		reads.remove(c)
		if len(call.Data) > 0 && !c.has(fClosed) {
			x := c.extra()
			x.unread = append(x.unread, call.Data...)
		}
	}
}

// queueWrite reports whether the batch has taken a copy of p. Nothing may be held or queued before it.
func (c *Conn) queueWrite(p []byte) bool {
	b := &c.loop.batch
	if !b.open || len(p) == 0 || len(p) > min(aheadBytes, cap(b.queued)-len(b.queued)) {
		return false
	}
	b.queued = append(b.queued, p...)
	return b.writes.add(c, uring.Call{Op: uring.Send, FD: c.fd, Data: b.queued[len(b.queued)-len(p):]})
}

// queueClose reports whether the batch will close the socket.
func (c *Conn) queueClose() bool {
	b := &c.loop.batch
	return b.open && b.writes.add(c, uring.Call{Op: uring.Close, FD: c.fd})
}

// sendQueued sends the connection's queued write now, if it has one.
func (c *Conn) sendQueued() {
	writes := &c.loop.batch.writes
	if call := writes.find(c); call != nil && call.Op == uring.Send {
		writes.remove(c)
		c.sendLate(call.Data)
	}
}

// sendLate sends a queued write with a plain call.
func (c *Conn) sendLate(p []byte) {
	n, err := c.socket().send(p, false)
	c.finishSend(p, n, err)
}

// finishSend takes in that the socket took n bytes of a queued write. It holds the rest, or notes the failure.
func (c *Conn) finishSend(p []byte, n int, err error) {
	switch {
	case c.has(fConnecting):
		c.finishFirstSend(p, n, err)
	case err != nil && err != ErrAgain:
		_ = c.writeFailed(err) // the handler learns of it by reading
	case n < len(p):
		c.flags &^= fCanWrite | fDueWrite
		c.wantOut()
		c.hold(p[n:])
	}
}
