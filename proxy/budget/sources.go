package budget

import (
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// maxSources is the number of source addresses that are remembered. A new one replaces the one that was not seen for the longest time, whose limiter
// is full again by then unless more sources than this come within a second.
const maxSources = 64 << 10

// sourceTable is an LRU cache with a rate limiter for each source address. It takes no memory until the first address comes, and about 14 MiB when
// it is full.
//
// It keeps its entries in one slice instead of using hashicorp/golang-lru, because that allocates twice for each new address, takes twice the time
// and a quarter more memory. Many new addresses at once are what this table is for.
type sourceTable struct {
	mu    sync.Mutex // guards everything below; held while a limiter is used
	index map[sourceKey]int32
	slots []source // newest and oldest are the ends of a list through all of them
	size  int      // largest number of slots; 0 is maxSources
	last  time.Time

	newest, oldest int32
}

// sourceKey is an address with its rate, so that listeners with the same rate share a limiter.
type sourceKey struct {
	addr      netip.Addr
	perSecond uint32
}

type source struct {
	key          sourceKey
	newer, older int32 // slots, -1 at the ends
	limiter      sourceLimiter
}

// sourceLimiter is a limiter that is used under the table's lock only.
type sourceLimiter struct{ rate.Limiter }

// ready reports whether there is a token.
func (l *sourceLimiter) ready(now time.Time) bool { return l.TokensAt(now) >= oneToken }

// advance notes the time and returns the latest one that was passed; see bucket for the reason. The caller holds t.mu.
func (t *sourceTable) advance(now time.Time) time.Time {
	if now.After(t.last) {
		t.last = now
	}
	return t.last
}

// get returns the limiter of a source address, a full one when the address is new. It holds the tokens of one second. IPv6 addresses of the same /64
// share a limiter, because one host usually has all of them. The caller holds t.mu.
func (t *sourceTable) get(now time.Time, addr netip.Addr, perSecond uint32) *sourceLimiter {
	key := sourceKey{SourceOf(addr), perSecond}
	if t.index == nil {
		if t.size == 0 {
			t.size = maxSources
		}
		t.index, t.slots, t.newest, t.oldest = map[sourceKey]int32{}, make([]source, 0, t.size), -1, -1
	}
	i, known := t.index[key]
	if !known {
		i = t.freeSlot()
		s := &t.slots[i]
		s.key = key
		t.index[key] = i
		// A limiter that was last used long ago is full.
		s.limiter.SetLimitAt(now.Add(-time.Minute), rate.Limit(perSecond))
		s.limiter.SetBurstAt(now.Add(-time.Minute), int(perSecond))
		t.link(i)
	} else if i != t.newest {
		t.unlink(i)
		t.link(i)
	}
	return &t.slots[i].limiter
}

// freeSlot returns a slot that is not in the list: an unused one, or that of the oldest source.
func (t *sourceTable) freeSlot() int32 {
	if n := len(t.slots); n < t.size {
		t.slots = t.slots[:n+1]
		return int32(n)
	}
	i := t.oldest
	t.unlink(i)
	delete(t.index, t.slots[i].key)
	return i
}

// link makes a slot the newest of the list.
func (t *sourceTable) link(i int32) {
	s := &t.slots[i]
	s.newer, s.older = -1, t.newest
	if t.newest >= 0 {
		t.slots[t.newest].newer = i
	} else {
		t.oldest = i
	}
	t.newest = i
}

func (t *sourceTable) unlink(i int32) {
	s := &t.slots[i]
	if s.newer >= 0 {
		t.slots[s.newer].older = s.older
	} else {
		t.newest = s.older
	}
	if s.older >= 0 {
		t.slots[s.older].newer = s.newer
	} else {
		t.oldest = s.newer
	}
}

// SourceOf returns what identifies the host behind an address: the address itself, or its /64 for IPv6.
func SourceOf(addr netip.Addr) netip.Addr {
	addr = addr.Unmap().WithZone("")
	if addr.Is6() {
		if p, err := addr.Prefix(64); err == nil {
			return p.Addr()
		}
	}
	return addr
}
