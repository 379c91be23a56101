package event

import (
	"golang.org/x/sys/unix"

	"github.com/turnout-mqtt/turnout/proxy/event/uring"
)

// On runs a function on a loop and waits for it.
var On = on

// Spy sees every batch, and decides what of it to pass to run.
type Spy func(calls []uring.Call, run func([]uring.Call) int) int

type spiedRing struct {
	ring
	spy Spy
}

func (r spiedRing) Run(calls []uring.Call) int { return r.spy(calls, r.ring.Run) }

// SpyOnRing puts spy in front of the loop's ring. On the loop only.
func (l *Loop) SpyOnRing(spy Spy) { l.batch.ring = spiedRing{l.batch.ring, spy} }

// ShrinkSendBuffer makes the socket fill up early, and returns its descriptor.
func (c *Conn) ShrinkSendBuffer(size int) (int32, error) {
	return c.fd, setInt(c.fd, unix.SOL_SOCKET, unix.SO_SNDBUF, size)
}

// BufferedBytes is what the connection keeps in memory, in both directions.
func (c *Conn) BufferedBytes() int {
	if c.x == nil {
		return 0
	}
	return len(c.x.out) + len(c.x.unread)
}
