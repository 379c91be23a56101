package application

import (
	"io"
	"net"
	"sync"
	"time"
)

// lingerTime is how long a peer gets to read the last packets and close.
const lingerTime = time.Second

// outbox collects packets for a connection, so that nobody waits for the network under the session's lock, and
// packets share system calls. The session's lock guards it.
type outbox struct {
	buffer  []byte // whole packets; call wake after appending
	writing int    // bytes that the writer has taken and not written yet
	closed  bool
	ready   sync.Cond
}

func (o *outbox) wake() { o.ready.Signal() }

func (o *outbox) countBytes() int { return len(o.buffer) + o.writing }

func (o *outbox) isFull() bool { return o.countBytes() >= 2*bufferBytes }

// close makes writeTo return once the buffer is written.
func (o *outbox) close() {
	o.closed = true
	o.wake()
}

// writeTo writes until the outbox is closed. It calls refill, with the lock held, after each write.
func (o *outbox) writeTo(conn net.Conn, stall time.Duration, refill func()) error {
	o.ready.L.Lock()
	defer o.ready.L.Unlock()
	var chunk []byte
	for {
		for len(o.buffer) == 0 {
			if o.closed {
				return nil
			}
			o.ready.Wait()
		}
		chunk, o.buffer, o.writing = o.buffer, chunk[:0], len(o.buffer)
		limit := stall * time.Duration(1+len(chunk)>>20) // for each MiB
		if o.closed {
			limit = lingerTime
		}
		_ = conn.SetWriteDeadline(time.Now().Add(limit))
		o.ready.L.Unlock()
		_, err := conn.Write(chunk)
		o.ready.L.Lock()
		if o.writing = 0; err != nil {
			return err
		}
		if cap(chunk) > 4*bufferBytes {
			chunk = nil
		}
		refill()
	}
}

// readerFunc adapts a function to io.Reader.
type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func closeWrite(conn net.Conn) {
	if half, ok := conn.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite()
	}
}

// closeGently lets the peer close first. Closing with unread bytes sends a reset, which can overtake the last packet.
func closeGently(conn net.Conn) {
	_ = conn.SetDeadline(time.Now().Add(lingerTime))
	closeWrite(conn)
	_, _ = io.Copy(io.Discard, conn)
	_ = conn.Close()
}

// queue is a FIFO that reuses its memory.
type queue[T any] struct {
	items []T
	head  int
}

func (q *queue[T]) len() int { return len(q.items) - q.head }

func (q *queue[T]) first() *T { return &q.items[q.head] }

func (q *queue[T]) push(item T) { q.items = append(q.items, item) }

func (q *queue[T]) pop() (item T) {
	item, q.items[q.head] = q.items[q.head], item
	if q.head++; q.head >= q.len() {
		n := copy(q.items, q.items[q.head:])
		clear(q.items[n:])
		if q.items, q.head = q.items[:n], 0; n == 0 && cap(q.items) > 1024 {
			q.items = nil
		}
	}
	return item
}
