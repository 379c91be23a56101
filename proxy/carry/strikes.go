package carry

import (
	"hash/maphash"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

const (
	maxStrikes    = 2 // one may be chance
	strikesKept   = 100_000
	strikesExpire = time.Hour
)

// step is something that a transfer does for a device: a SUBSCRIBE at the target, or without a filter the CONNECT at
// a source.
type step struct {
	key    fsm.DeviceKey
	place  fsm.Place
	filter string
}

// strikes remembers steps after which the target closed a device's connection. Repeating such a step at each CONNECT
// would lock the device out. Any goroutine may call the methods.
type strikes struct {
	mu     sync.Mutex
	seed   maphash.Seed
	counts map[uint64]int
	until  time.Time // all counts expire together
}

func (s *strikes) add(now time.Time, st step) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !now.Before(s.until) {
		s.seed, s.counts, s.until = maphash.MakeSeed(), map[uint64]int{}, now.Add(strikesExpire)
	}
	for other := range s.counts {
		if len(s.counts) < strikesKept {
			break
		}
		delete(s.counts, other)
	}
	s.counts[maphash.Comparable(s.seed, st)]++
}

func (s *strikes) forbid(now time.Time, st step) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return now.Before(s.until) && s.counts[maphash.Comparable(s.seed, st)] >= maxStrikes
}

// forget clears a step that has succeeded, so that closes with other causes do not add up.
func (s *strikes) forget(st step) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.counts) > 0 {
		delete(s.counts, maphash.Comparable(s.seed, st))
	}
}
