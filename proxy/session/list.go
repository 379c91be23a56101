package session

import (
	"iter"
	"runtime"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// Filter selects sessions. A zero field selects all.
type Filter struct {
	Key     fsm.DeviceKey
	Cluster fsm.ClusterID
	Node    fsm.NodeID
	Since   time.Time // accepted then or later
	Before  time.Time // accepted earlier
}

func (f *Filter) matches(s *Session) bool {
	return (f.Key == "" || s.Key == f.Key) &&
		(f.Cluster == 0 || s.Place.Cluster == f.Cluster) &&
		(f.Node == 0 || s.Place.Node == f.Node) &&
		(f.Since.IsZero() || s.since >= f.Since.UnixNano()) &&
		(f.Before.IsZero() || s.since < f.Before.UnixNano())
}

// Bounds of one page.
const (
	maxListed  = 1000
	maxScanned = 16 << 10
)

// Scan yields the sessions that follow an id, in the order of ids. withLeft includes those whose device has left. It
// holds no lock while it yields, so a session may have ended by then.
func (t *Table) Scan(after uint64, withLeft bool) iter.Seq[*Session] {
	return func(yield func(*Session) bool) {
		batch := make([]*Session, 0, ScanBatch)
		for number := after >> idBits; number < 1<<shardBits; batch = batch[:0] {
			sh := &t.shards[number]
			sh.mu.Lock()
			rest := sh.byID[sh.positionAfter(after):]
			for _, e := range rest[:min(len(rest), ScanBatch)] {
				if after = e.id; e.session != nil && (withLeft || !e.session.left) {
					batch = append(batch, e.session)
				}
			}
			sh.mu.Unlock()
			if len(rest) <= ScanBatch {
				number++
			}
			for _, s := range batch {
				if !yield(s) {
					return
				}
			}
			if len(rest) > ScanBatch {
				runtime.Gosched() // an event loop may be waiting for this processor, or for the lock that was just released
			}
		}
	}
}

// List returns up to limit sessions of connected devices that follow the id after. next is the cursor for the next
// page, 0 at the end. With a filter, a page can be short or empty although more follow. limit is cut to 1 to 1000. A
// session that exists during the whole listing is listed exactly once.
func (t *Table) List(f Filter, after uint64, limit int) (page []*Session, next uint64) {
	limit = min(max(limit, 1), maxListed)
	if f.Key != "" {
		return t.listKey(f, after, limit)
	}
	scanned := 0
	for s := range t.Scan(after, false) {
		if scanned++; len(page) == limit || scanned > maxScanned {
			return page, next
		}
		if next = s.ID; f.matches(s) {
			page = append(page, s)
		}
	}
	return page, 0
}

// listKey lists the sessions of one device key.
func (t *Table) listKey(f Filter, after uint64, limit int) (page []*Session, next uint64) {
	hash := KeyHash(f.Key)
	sh := t.shardOf(hash)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	first := sh.byKey[hash]
	s := first
	if first != nil && after != 0 { // the session of the cursor may have ended
		s, next = sh.findKeyAfter(after, f.Key)
	}
	for scanned := 0; s != nil; scanned++ {
		if len(page) == limit || scanned == maxListed {
			return page, after
		}
		if after = s.ID; !s.left && f.matches(s) {
			page = append(page, s)
		}
		if s = s.next; s == first {
			break
		}
	}
	return page, next
}

// findKeyAfter returns the first session of a key that follows an id. If ScanBatch entries have none, next is where to
// go on, 0 at the end. The caller holds sh.mu.
func (sh *shard) findKeyAfter(after uint64, key fsm.DeviceKey) (s *Session, next uint64) {
	for i, e := range sh.byID[sh.positionAfter(after):] {
		if e.session != nil && e.session.Key == key {
			return e.session, 0
		}
		if i == ScanBatch {
			return nil, e.id
		}
	}
	return nil, 0
}
