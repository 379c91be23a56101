// Package evict closes sessions that have to leave their node. One [Scheduler] spends this gateway's share of the
// fleet's closing rate, and one policy for each reason says which sessions are due.
//
// A change of the tables starts a scan, which asks each policy about each session and queues the ids of those that are
// due. The scheduler asks again right before it closes one, so it follows an order that was changed or taken back.
// The batches of a move need no scan: the scheduler looks their keys up.
package evict

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/budget"
	"github.com/turnout-mqtt/turnout/proxy/route"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

const (
	// The pause after a scan grows with its lookups, so that a stream of orders costs a tenth of a core at most.
	minScanPause = time.Second
	maxScanPause = 5 * time.Second
	lookupPause  = 20 * time.Microsecond
	// orderDelay is the time between applying an order and following it. A closed device may reconnect at once through
	// another gateway, which must have applied the order by then, or it would send the device back.
	orderDelay = 250 * time.Millisecond
	idlePause  = time.Hour        // when only a notice can bring new work
	minPause   = time.Millisecond // between two steps
)

// Nodes probes the nodes that devices are about to be sent to. *health.Watcher implements it.
type Nodes interface {
	Watch(map[fsm.NodeID]fsm.ClusterID) // replaces the set of probed nodes
	Answers(fsm.NodeID) bool            // its last probe succeeded
	Steady(fsm.NodeID) bool             // it has answered for long enough to get its devices back
}

// Options are the parts that a Scheduler works with. All are required.
type Options struct {
	Tables   *fsm.Tables
	Sessions *session.Table
	Nodes    Nodes
	View     func() *route.View
	Bind     func(*session.Session) // records the node of a session as the home of its device
}

// Scheduler closes sessions at the fleet's rate, of which each gateway in the roster spends an equal part.
type Scheduler struct {
	Options
	wake      chan struct{} // capacity 1
	needsScan atomic.Bool   // there may be a session that the last scan could not judge
	requests  requests
	nodes     leavingNodes
	home      returns

	// The rest belongs to Run.
	policies      []policy // in the order of priority
	scannedOrders uint64   // CloseOrders up to which no further scan is needed
	scanPlanned   bool     // scanAt includes orderDelay
	moved         movedKeys
	scanAt        time.Time // earliest time of the next scan
	rescanAt      time.Time // when the first session that has to wait is due; zero: there is none
	queues        []*queue  // in the order of priority
	queueByKey    map[queueKey]*queue
	fleetPacer    budget.Pacer
	pacers        map[pacerKey]*budget.Pacer
}

// New returns a Scheduler, which does nothing until Run.
func New(o Options) *Scheduler {
	s := &Scheduler{
		Options: o, wake: make(chan struct{}, 1), scannedOrders: o.Tables.CloseOrders(),
		queueByKey: map[queueKey]*queue{}, pacers: map[pacerKey]*budget.Pacer{},
		requests: requests{endings: map[uint64]session.Ending{}},
		home:     returns{view: o.View, bind: o.Bind, sent: map[uint64]sentHome{}},
	}
	s.moved.taken = s.scannedOrders
	s.nodes.followTopology(time.Now(), o.Tables.Topology())
	s.policies = []policy{
		{check: s.requests.checkRequest},
		{check: checkOrder, explain: explainOrder},
		{check: s.nodes.checkLost, explain: s.nodes.explainLost},
		{check: s.nodes.checkDrained, ready: otherNodeAnswers, explain: s.nodes.explainDrained},
		{check: s.home.checkAway, ready: homeIsSteady, explain: explainReturn, closed: s.home.rememberReturn},
	}
	return s
}

// Run closes sessions until ctx ends.
func (s *Scheduler) Run(ctx context.Context) {
	var watchers sync.WaitGroup
	defer watchers.Wait()
	watchers.Go(func() { wakeOnChange(ctx, s, s.Tables.WaitCloseOrders) })
	watchers.Go(func() { wakeOnChange(ctx, s, s.Tables.WaitTopology) })
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
		case <-time.After(s.runStep(ctx, time.Now())):
		}
	}
}

func wakeOnChange[T any](ctx context.Context, s *Scheduler, wait func(context.Context, T) (T, error)) {
	var seen T
	for err := error(nil); err == nil; s.Wake() {
		seen, err = wait(ctx, seen)
	}
}

// Wake has the scheduler look at its queues again, for example because a node has become steady.
func (s *Scheduler) Wake() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// Added must be called for each new session. It may be away from home, or the scan for a change that its routing did
// not know may have missed it. A device at a standby stays there until that is switched.
func (s *Scheduler) Added(added *session.Session) {
	away := added.Away() == session.Fallback || added.Away() == session.Declined
	if added.Away() == session.AtStandby { // a switch without a quorum changes no index
		own := s.Tables.Topology().ClusterByID(added.StandbyOf())
		away = own != nil && !own.OnStandby
	}
	if away && nameDevice(added) != "" || added.Key != "" && s.missedOrder(added) || added.Index < s.nodes.changed.Load() {
		s.needsScan.Store(true)
		s.Wake()
	}
}

// missedOrder reports whether the record of a device may have got an order since its session was routed.
func (s *Scheduler) missedOrder(one *session.Session) bool {
	return one.Index < s.Tables.CloseOrders() && one.Index < s.readCandidate(one, time.Time{}).record.Version
}

// runStep does what can be done now and returns how long to wait for the next step.
func (s *Scheduler) runStep(ctx context.Context, now time.Time) time.Duration {
	pause := idlePause
	if s.nodes.followTopology(now, s.Tables.Topology()) || !s.rescanAt.IsZero() && !now.Before(s.rescanAt) {
		s.needsScan.Store(true)
	}
	orders := s.Tables.CloseOrders()
	s.takeBatches(now, orders)
	if orders != s.scannedOrders || s.needsScan.Load() {
		if settled := now.Add(orderDelay); !s.scanPlanned && s.scanAt.Before(settled) {
			s.scanAt = settled
		}
		if s.scanPlanned = now.Before(s.scanAt); s.scanPlanned {
			pause = s.scanAt.Sub(now)
		} else {
			s.scanSessions(ctx, now, orders)
			if s.needsScan.Load() {
				pause = minPause
			}
		}
	}
	s.requests.moveInto(s.queueOf(queueKey{}), s.Sessions)
	pause = min(pause, s.enqueueMoved(now), s.closeDue(ctx, now))
	if s.rescanAt.After(now) {
		pause = min(pause, s.rescanAt.Sub(now))
	}
	return max(minPause, pause)
}

// scanSessions fills the queues anew, except that of requests. Orders that come meanwhile are for the next scan.
func (s *Scheduler) scanSessions(ctx context.Context, now time.Time, orders uint64) {
	s.needsScan.Store(false)
	s.scannedOrders, s.rescanAt = orders, time.Time{}
	for _, q := range s.queues {
		if q.policy != requestPolicy {
			q.ids = nil
		}
	}
	pause := minScanPause
	young := map[fsm.DeviceKey]bool{} // moved less than orderDelay ago
	began := time.Now()
	var c candidate
	for one := range s.Sessions.Scan(0, false) {
		if ctx.Err() != nil {
			return
		}
		if one.Index >= orders && one.Away() == session.AtHome && s.nodes.byID[one.Place.Node] == nil {
			continue // nothing that concerns it has changed since it was routed
		}
		pause += lookupPause
		c = s.readCandidate(one, now)
		if c.record.Version <= s.moved.settled || !isAwaitedByMove(&c) {
			s.askPolicies(&c)
		} else {
			young[one.Key] = true
		}
	}
	if len(young) > 0 {
		due := now.Add(time.Since(began) + orderDelay)
		s.moved.waiting = append(s.moved.waiting, delayedKeys{keys: slices.Collect(maps.Keys(young)), due: due})
	}
	s.scanAt = now.Add(min(maxScanPause, pause))
}

// askPolicies queues a session for each policy under which it is due.
func (s *Scheduler) askPolicies(c *candidate) {
	for i := requestPolicy + 1; i < len(s.policies); i++ {
		if d, due := s.policies[i].check(c); due {
			s.enqueueDue(c, i, &d)
		}
	}
}

// readCandidate reads the topology after the record, so that it is not older: a pin must find its node.
func (s *Scheduler) readCandidate(one *session.Session, now time.Time) candidate {
	record, _ := s.Tables.Device(one.Key)
	topo := s.Tables.Topology()
	topo.Narrow(&record, one.Tenant)
	return candidate{Session: one, record: record, topo: topo, now: now}
}
