package evict

import (
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// movedKeys are the devices of moves whose sessions the scheduler has yet to look up. So a move costs work for each of
// its devices, however many sessions the gateway has.
type movedKeys struct {
	taken   uint64 // CloseOrders after the last batch that was taken from the tables
	settled uint64 // the same for the last batch that is older than orderDelay
	waiting []delayedKeys
}

type delayedKeys struct {
	keys   []fsm.DeviceKey
	orders uint64
	due    time.Time
}

// takeBatches delays the new batches of moves up to orders. If there were no other orders, no scan is needed.
func (s *Scheduler) takeBatches(now time.Time, orders uint64) {
	m := &s.moved
	for _, b := range s.Tables.RecentBatches(m.taken + 1) {
		if b.OrdersAfter > orders || b.OrdersAfter == b.OrdersBefore {
			continue
		}
		m.waiting = append(m.waiting, delayedKeys{b.Keys, b.OrdersAfter, now.Add(orderDelay)})
		if s.scannedOrders == b.OrdersBefore {
			s.scannedOrders = b.OrdersAfter
		}
	}
	m.taken = orders
}

// enqueueMoved queues the sessions of the keys that are due, and returns how long the next ones have to wait.
func (s *Scheduler) enqueueMoved(now time.Time) time.Duration {
	m := &s.moved
	for ; len(m.waiting) > 0; m.waiting = m.waiting[1:] {
		first := m.waiting[0]
		if first.due.After(now) {
			return first.due.Sub(now)
		}
		m.settled = max(m.settled, first.orders)
		for _, key := range first.keys {
			s.enqueueKey(key, now)
		}
	}
	m.waiting = nil
	return idlePause
}

func (s *Scheduler) enqueueKey(key fsm.DeviceKey, now time.Time) {
	for after, more := uint64(0), true; more; more = after != 0 {
		var page []*session.Session
		page, after = s.Sessions.List(session.Filter{Key: key}, after, session.ScanBatch)
		for _, one := range page {
			c := s.readCandidate(one, now)
			s.askPolicies(&c)
		}
	}
}

// isAwaitedByMove reports whether a move waits for the device of a session to connect elsewhere.
func isAwaitedByMove(c *candidate) bool {
	r := &c.record
	live := r.Moved.Stage == fsm.StageLive || r.Moved.Stage == fsm.StageBackLive
	return live && !r.Blocked && isMisplaced(c.Session, r, c.topo.ClusterByID(r.Cluster))
}
