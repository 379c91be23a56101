package relay

import (
	"sync"

	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// Tally counts packets and bytes of both directions, usually of one broker cluster. Each loop counts in a slot of its own,
// under a lock that only a reader of the counts ever contends for: about 15 ns for each chunk that is relayed, whatever the
// number of packets in it.
type Tally struct {
	slots    []slot
	tap      Tap       // see WithTap
	mirror   Mirror    // see Session.SetMirror
	throttle *throttle // see Session.SetLimiter
}

type slot struct {
	mu     sync.Mutex // guards counts
	counts Counts
	_      [64]byte // slots of different loops share no cache line
}

// NewTally makes a tally for so many loops.
func NewTally(loops int) *Tally { return &Tally{slots: make([]slot, loops)} }

// Counts adds up all loops, from any goroutine. Packets and bytes of one loop are of the same moment.
func (t *Tally) Counts() Counts {
	var sum Counts
	for i := range t.slots {
		s := &t.slots[i]
		s.mu.Lock()
		for d := range sum {
			sum[d].Add(&s.counts[d])
		}
		s.mu.Unlock()
	}
	return sum
}

// feed lets the framer of a direction see a chunk and counts what it finds. It returns the number of PUBLISH packets.
func (t *Tally) feed(loop, direction int, f *mqtt.Framer, chunk []byte) uint64 {
	if t == nil {
		var n mqtt.Counts
		f.Feed(chunk, &n)
		return n.Packets[mqtt.PUBLISH]
	}
	s := &t.slots[loop]
	if t.tap != nil || t.mirror != nil {
		return t.feedTapped(s, direction, f, chunk)
	}
	counts := &s.counts[direction]
	s.mu.Lock()
	before := counts.Packets[mqtt.PUBLISH]
	f.Feed(chunk, counts)
	messages := counts.Packets[mqtt.PUBLISH] - before
	s.mu.Unlock()
	return messages
}
