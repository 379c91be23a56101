package memory

import (
	"container/list"
	"context"
	"math/bits"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// stallTime is how long a consumer may keep its memory without progress while others need it.
	stallTime = 2 * time.Second
	// maxWait bounds [Holding.Await]. It outlasts several rounds of stalled consumers ahead of the waiter.
	maxWait = 30 * time.Second
)

// Pool is the part of the budget for one kind of consumer.
type Pool struct {
	name     string
	size     int64
	refused  chan<- struct{}
	refusals atomic.Int64
	short    atomic.Bool // see Budget.TakeShortage

	mu      sync.Mutex   // guards what follows, and all holdings
	used    atomic.Int64 // also read without the lock
	leaving int64        // the part of used that evicted consumers have not freed yet
	wanted  int64        // by all that wait, so that their victims leave together and not one by one
	// classes has the holdings that can be evicted, by the bit length of their size. Each list begins with the holding
	// that has been without progress longest. So finding a victim does not depend on the number of consumers.
	classes [64]list.List
	freed   chan struct{} // closed when memory is freed; nil if nobody waits
}

// Size returns the bytes that the pool has.
func (p *Pool) Size() int64 { return p.size }

// Used returns the bytes that consumers hold.
func (p *Pool) Used() int64 { return p.used.Load() }

// IsTight reports whether consumers should stop reading ahead.
func (p *Pool) IsTight() bool { return p.Used() > p.size/2 }

// Holding is the memory of one consumer. Its methods may be called concurrently.
type Holding struct {
	pool     *Pool
	evict    func()
	bytes    int64
	entry    *list.Element // in Pool.classes
	progress time.Time
	evicted  bool
}

// Open returns an empty holding. evict must make the consumer end and call Release soon. It runs at most once, on any
// goroutine and under the pool's lock, so it must neither wait nor use the pool. With nil, the consumer is never evicted.
func (p *Pool) Open(evict func()) *Holding { return &Holding{pool: p, evict: evict} }

// Take adds bytes without waiting. To make room, it evicts larger and stalled consumers. If that is not enough, it
// counts a refusal and returns false.
func (h *Holding) Take(bytes int64) bool {
	p := h.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	for !h.evicted && h.bytes+bytes <= p.size && p.Used()-p.leaving+bytes > p.size {
		victim := p.findLargest()
		if victim == nil || findClass(victim.bytes) <= findClass(h.bytes+bytes) {
			victim = p.findStalled(0)
		}
		if victim == nil {
			break
		}
		victim.expel()
	}
	if h.evicted {
		return false
	}
	// The memory of evicted consumers is lent out before they have freed it, but only up to a bound.
	if p.Used()-min(p.leaving, p.size/4)+bytes > p.size {
		p.countRefusal()
		return false
	}
	h.resize(h.bytes + bytes)
	return true
}

// Await adds bytes as soon as they are free. Meanwhile it evicts the largest consumers if they stall, possibly h itself.
// It returns false if h is evicted, ctx ends, or the wait takes too long.
func (h *Holding) Await(ctx context.Context, bytes int64) bool {
	p := h.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	p.wanted += bytes
	defer func() { p.wanted -= bytes }()
	for began := time.Now(); !h.evicted; {
		switch {
		case p.Used()+bytes <= p.size:
			h.resize(h.bytes + bytes)
			return true
		case ctx.Err() != nil:
			return false
		case bytes > p.size || time.Since(began) >= maxWait:
			p.countRefusal()
			return false
		}
		if largest := p.findLargest(); largest != nil && p.Used()-p.leaving+p.wanted > p.size {
			if victim := p.findStalled(findClass(largest.bytes / 4)); victim != nil {
				victim.expel()
				continue
			}
		}
		p.awaitChange(ctx)
	}
	return false
}

// awaitChange releases the lock until memory is freed, or more consumers may have stalled.
func (p *Pool) awaitChange(ctx context.Context) {
	if p.freed == nil {
		p.freed = make(chan struct{})
	}
	freed := p.freed
	p.mu.Unlock()
	defer p.mu.Lock()
	select {
	case <-freed:
	case <-ctx.Done():
	case <-time.After(stallTime / 8):
	}
}

// Limit returns the most that the holding can ever have.
func (h *Holding) Limit() int64 { return h.pool.size }

// Return gives some bytes back.
func (h *Holding) Return(bytes int64) {
	h.pool.mu.Lock()
	defer h.pool.mu.Unlock()
	h.resize(max(0, h.bytes-bytes))
}

// Release gives everything back.
func (h *Holding) Release() { h.Return(h.pool.size) }

// NoteProgress tells the pool that the consumer is not stalled. Doubling or halving its size does so too.
func (h *Holding) NoteProgress() {
	h.pool.mu.Lock()
	defer h.pool.mu.Unlock()
	if h.entry != nil {
		h.progress = time.Now()
		h.pool.classes[findClass(h.bytes)].MoveToBack(h.entry)
	}
}

func findClass(bytes int64) int { return bits.Len64(uint64(bytes)) }

func (h *Holding) resize(bytes int64) {
	p := h.pool
	p.used.Add(bytes - h.bytes)
	if h.evicted {
		p.leaving += bytes - h.bytes
	} else if h.evict != nil && findClass(bytes) != findClass(h.bytes) {
		if h.leaveClass(); bytes > 0 {
			h.entry, h.progress = p.classes[findClass(bytes)].PushBack(h), time.Now()
		}
	}
	if bytes < h.bytes && p.freed != nil {
		close(p.freed)
		p.freed = nil
	}
	h.bytes = bytes
}

func (h *Holding) leaveClass() {
	if h.entry != nil {
		h.pool.classes[findClass(h.bytes)].Remove(h.entry)
		h.entry = nil
	}
}

func (h *Holding) expel() {
	h.leaveClass()
	h.evicted = true
	h.pool.leaving += h.bytes
	h.pool.countRefusal()
	h.evict()
}

// findLargest returns a holding of the largest class, or nil.
func (p *Pool) findLargest() *Holding {
	for class := len(p.classes) - 1; class > 0; class-- {
		if first := p.classes[class].Front(); first != nil {
			return first.Value.(*Holding)
		}
	}
	return nil
}

// findStalled returns the largest stalled holding from minClass on, or nil.
func (p *Pool) findStalled(minClass int) *Holding {
	for class := len(p.classes) - 1; class >= minClass; class-- {
		if first := p.classes[class].Front(); first != nil && time.Since(first.Value.(*Holding).progress) >= stallTime {
			return first.Value.(*Holding)
		}
	}
	return nil
}

func (p *Pool) countRefusal() {
	p.refusals.Add(1)
	p.short.Store(true)
	select {
	case p.refused <- struct{}{}:
	default:
	}
}
