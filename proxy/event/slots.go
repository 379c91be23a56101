package event

import (
	"container/list"
	"sync"
	"time"
)

// quietTime is how long a device may keep its handshake waiting while others have no slot. Slow ones compute for a second and more.
const quietTime = 2 * time.Second

// slots bounds the handshakes of a group in one role.
type slots struct {
	work    chan *handshake // to goroutines that wait for another one
	closed  chan struct{}   // by Group.Close, so that none waits any more
	ousting time.Duration   // how long a peer may say nothing while others wait; 0: until its deadline

	mu      sync.Mutex // taken before handshake.mu
	size    int
	free    int
	wait    list.List   // of *handshake, for a slot
	quiet   list.List   // of *handshake that wait for their peers with a slot, the longest first
	leaving int         // ousted and not yet gone
	look    *time.Timer // for the next one to oust; nil: never needed so far
}

func (s *slots) init(size int, ousting time.Duration) {
	s.work, s.closed = make(chan *handshake), make(chan struct{})
	s.size, s.free, s.ousting = size, size, ousting
}

func (s *slots) inFlight() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.size - s.free
}

// take starts the handshake, or puts it behind those that wait.
func (s *slots) take(h *handshake) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.free == 0 {
		h.entry = s.wait.PushBack(h)
		s.oust()
		return
	}
	if h.start() {
		s.free--
	}
}

// give passes the slot of a handshake on to whoever waits longest.
func (s *slots) give(of *handshake) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if of.ousted { // written under this lock too
		s.leaving--
	}
	for e := s.wait.Front(); e != nil; e = s.wait.Front() {
		h := s.wait.Remove(e).(*handshake)
		h.entry = nil
		if h.start() {
			return
		}
	}
	s.free++
}

// drop takes a handshake out of the queue.
func (s *slots) drop(h *handshake) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if h.entry != nil {
		s.wait.Remove(h.entry)
		h.entry = nil
	}
}

// fallQuiet and goOn stand around a handshake's wait for its peer.
func (s *slots) fallQuiet(h *handshake) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h.silent, h.quiet = time.Now(), s.quiet.PushBack(h)
	s.oust()
}

func (s *slots) goOn(h *handshake) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if h.quiet != nil {
		s.quiet.Remove(h.quiet)
		h.quiet = nil
	}
}

// oust ends handshakes that have waited too long for their peers, the longest first, one for each that waits for a slot: peers that send a
// ClientHello and no more cannot shut the others out. It is called with mu held, whenever there is one more of either.
func (s *slots) oust() {
	for s.ousting > 0 && s.leaving < s.wait.Len() && s.quiet.Len() > 0 {
		h := s.quiet.Front().Value.(*handshake)
		if left := s.ousting - time.Since(h.silent); left > 0 {
			s.lookIn(left)
			return
		}
		s.quiet.Remove(h.quiet)
		h.quiet = nil
		s.leaving++
		h.mu.Lock()
		h.ousted = true
		h.mu.Unlock()
		h.changed.Signal()
	}
}

func (s *slots) lookIn(d time.Duration) {
	if s.look != nil {
		s.look.Reset(d)
		return
	}
	s.look = time.AfterFunc(d, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.oust()
	})
}
