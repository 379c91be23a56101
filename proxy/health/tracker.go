// Package health knows which broker nodes work, as this gateway sees them. Nothing in it is replicated.
//
// [Tracker] learns from the attempts of devices. Where no device tries, probes do: [Watcher] probes the nodes that
// sessions are waiting to move to, and [ClusterProber] the clusters that have a standby. [Monitor] gathers the evidence
// for node states and alarms.
package health

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/turnout-mqtt/turnout/fsm"
)

// A node that could not be reached cools down: other nodes are tried before it. The time doubles from firstCoolDown to
// maxCoolDown. It is short, so that devices return soon to a home node that is back.
const (
	firstCoolDown = 250 * time.Millisecond
	maxCoolDown   = 2 * time.Second
	// MaxDoubts is how many devices in a row a node may leave unserved before it counts as failing.
	MaxDoubts = 3
)

// When a node recovers, many devices want to return to it at once. During slowStart this gateway sends it slowStartRate
// devices per second at first, and twice as many after each second. The first few devices return at once.
const (
	slowStartRate = 20
	slowStart     = 10 * time.Second
)

// Tracker is what this gateway has seen of the broker nodes while it connected devices. It never excludes a node; it
// only says which ones to try later. Any goroutine may call the methods.
type Tracker struct {
	now     func() time.Time
	failing atomic.Int32 // nodes whose last attempt failed
	tracked atomic.Int32 // len(nodes) and standing causes; while it is 0, nobody takes the lock

	mu           sync.Mutex
	nodes        map[fsm.NodeID]*nodeState
	causes       map[fsm.NodeID]*nodeCause // why nodes failed; see causes.go
	standing     int                       // causes of nodes that have served no device since
	slowStartEnd time.Time                 // end of the first slow start to end; zero without one
}

// nodeState is a node whose last attempt failed or took too long, or that recovered a short time ago.
type nodeState struct {
	doubts       deviceSet     // devices in a row whose attempts may have failed because of themselves
	slow         bool          // a device waited for it in vain until its deadline
	failures     int           // 0: no cool-down yet, only doubts
	coolingUntil time.Time     // end of the cool-down
	probing      bool          // one attempt after the cool-down is under way
	recovered    time.Time     // when it served a device again; zero while it is failing
	limiter      *rate.Limiter // of the slow start
}

// deviceSet has the hashes of up to MaxDoubts different devices.
type deviceSet []uint64

func (s deviceSet) isFull() bool { return len(s) == MaxDoubts }

func (s *deviceSet) addDevice(device uint64) {
	if !s.isFull() && !slices.Contains(*s, device) {
		*s = append(*s, device)
	}
}

// admitInSlowStart reports whether a node that has recovered takes one more device now.
func (a *nodeState) admitInSlowStart(now time.Time) bool {
	pace := slowStartRate << int(now.Sub(a.recovered)/time.Second)
	if a.limiter == nil {
		a.limiter = rate.NewLimiter(slowStartRate, slowStartRate)
	}
	if a.limiter.Burst() != pace {
		a.limiter.SetLimitAt(now, rate.Limit(pace))
		a.limiter.SetBurstAt(now, pace)
	}
	return a.limiter.AllowN(now, 1)
}

// NewTracker returns a tracker that knows of no failure.
func NewTracker(now func() time.Time) *Tracker {
	return &Tracker{now: now, nodes: map[fsm.NodeID]*nodeState{}, causes: map[fsm.NodeID]*nodeCause{}}
}

// Failing returns the number of nodes whose last attempt failed.
func (h *Tracker) Failing() int { return int(h.failing.Load()) }

// Cooling reports whether other nodes should be tried before this one. It implements route.Health.
func (h *Tracker) Cooling(id fsm.NodeID) bool {
	if h.failing.Load() == 0 {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	a := h.nodes[id]
	return a != nil && (a.probing || h.now().Before(a.coolingUntil))
}

// NoteSlow notes that a node did not answer before the deadline of a device. That alone does not make it a failing
// node.
func (h *Tracker) NoteSlow(id fsm.NodeID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stateOf(id).slow = true
	h.updateCounts()
}

// Unproven reports whether the last attempt at this node failed, may have failed, or took too long.
func (h *Tracker) Unproven(id fsm.NodeID) bool {
	if h.tracked.Load() == 0 {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	a := h.nodes[id]
	return a != nil && (a.slow || a.recovered.IsZero())
}

// Allow announces an attempt. It returns false when other nodes should be tried first: this one is cooling down,
// another device is probing it, or it has just recovered and has enough to do. An attempt that is made all the same is
// reported like any other.
func (h *Tracker) Allow(id fsm.NodeID) bool {
	if h.tracked.Load() == 0 {
		return true
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	now := h.now()
	if !h.slowStartEnd.IsZero() && !now.Before(h.slowStartEnd) {
		h.endSlowStarts(now)
	}
	a := h.nodes[id]
	switch {
	case a == nil, a.failures == 0 && a.recovered.IsZero():
		return true
	case !a.recovered.IsZero():
		return !now.Before(a.recovered.Add(slowStart)) || a.admitInSlowStart(now)
	case a.probing || now.Before(a.coolingUntil):
		return false
	}
	a.probing = true
	return true
}

// endSlowStarts ends the slow starts whose time has passed. The caller holds h.mu.
func (h *Tracker) endSlowStarts(now time.Time) {
	h.slowStartEnd = time.Time{}
	for id, a := range h.nodes {
		if a.recovered.IsZero() {
			continue
		}
		switch end := a.recovered.Add(slowStart); {
		case now.Before(end):
			if h.slowStartEnd.IsZero() || end.Before(h.slowStartEnd) {
				h.slowStartEnd = end
			}
		case len(a.doubts) > 0, a.slow:
			a.recovered = time.Time{}
		default:
			delete(h.nodes, id)
		}
	}
	h.updateCounts()
}

// Succeeded ends an attempt: the node accepted or refused a device by itself. If it was cooling down, its slow start
// begins.
func (h *Tracker) Succeeded(id fsm.NodeID) {
	if h.tracked.Load() == 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.markRecovered(id)
	a := h.nodes[id]
	switch {
	case a == nil:
		return
	case !a.recovered.IsZero():
		a.doubts, a.slow = nil, false
		return
	case a.failures > 0:
		*a = nodeState{recovered: h.now()}
		if h.slowStartEnd.IsZero() {
			h.slowStartEnd = a.recovered.Add(slowStart)
		}
	default:
		delete(h.nodes, id)
	}
	h.updateCounts()
}

// Doubted ends an attempt in which the node accepted the connection and did not serve the device. That may be about
// this one device, for example because an authenticator hangs on its password. One such device must not keep others
// away from their home, so only MaxDoubts different ones in a row count as a failure.
func (h *Tracker) Doubted(id fsm.NodeID, device uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	a := h.stateOf(id)
	if a.doubts.addDevice(device); a.failures > 0 || a.doubts.isFull() {
		h.startCoolDown(a)
	}
	h.updateCounts()
}

// Failed ends an attempt in which the node could not be reached. Failures during a cool-down do not lengthen it, or a
// burst of devices would.
func (h *Tracker) Failed(id fsm.NodeID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.startCoolDown(h.stateOf(id))
	h.updateCounts()
}

// stateOf returns the entry of a node, which it creates if need be. The caller holds h.mu.
func (h *Tracker) stateOf(id fsm.NodeID) *nodeState {
	a := h.nodes[id]
	if a == nil {
		a = &nodeState{}
		h.nodes[id] = a
	}
	return a
}

// startCoolDown begins a cool-down, unless one is running. It ends a slow start. The caller holds h.mu.
func (h *Tracker) startCoolDown(a *nodeState) {
	now := h.now()
	if now.Before(a.coolingUntil) {
		return
	}
	pause := min(firstCoolDown<<min(a.failures, 8), maxCoolDown)
	a.failures++
	a.coolingUntil, a.probing, a.recovered = now.Add(pause), false, time.Time{}
}

// updateCounts updates failing and tracked after a change. The caller holds h.mu.
func (h *Tracker) updateCounts() {
	failing := 0
	for _, a := range h.nodes {
		if a.recovered.IsZero() && len(a.doubts)+a.failures > 0 {
			failing++
		}
	}
	h.failing.Store(int32(failing))
	h.tracked.Store(int32(len(h.nodes) + h.standing))
}

// Released ends an attempt that says nothing about the node.
func (h *Tracker) Released(id fsm.NodeID) {
	if h.tracked.Load() == 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if a := h.nodes[id]; a != nil {
		a.probing = false
	}
}

// FailedSince reports whether the node failed after t.
func (h *Tracker) FailedSince(id fsm.NodeID, t time.Time) bool {
	if h.tracked.Load() == 0 {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	a := h.nodes[id]
	return a != nil && a.coolingUntil.After(t)
}

// resetNode forgets the failures of a node that has proved to be steady.
func (h *Tracker) resetNode(id fsm.NodeID) {
	h.Retain(func(other fsm.NodeID) bool { return other != id })
}

// Retain drops nodes that have left their cluster.
func (h *Tracker) Retain(member func(fsm.NodeID) bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.forgetCauses(member)
	maps.DeleteFunc(h.nodes, func(id fsm.NodeID, _ *nodeState) bool { return !member(id) })
	h.updateCounts()
}
