package budget

import (
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// Admission decides whether there is room for one more device. It is asked as soon as the CONNECT is read, before any further work is done for the
// device. Any goroutine may call the methods.
type Admission struct {
	maxSessions int64 // 0: no limit
	sessions    atomic.Int64
	reserved    atomic.Int64
	gateway     *bucket // nil: no limit
	sources     sourceTable
	limits      atomic.Pointer[limits]
	mu          sync.Mutex // one Update at a time
}

// limits are the buckets for one topology. A cluster or node without a bucket has no limit.
type limits struct {
	clusters map[fsm.ClusterID]*bucket
	nodes    map[fsm.NodeID]*bucket
}

// NewAdmission returns the admission of a gateway with at most maxSessions sessions and connectsPerSecond CONNECTs per second; 0 is no limit.
func NewAdmission(maxSessions, connectsPerSecond uint32) *Admission {
	a := &Admission{maxSessions: int64(maxSessions)}
	if connectsPerSecond > 0 {
		a.gateway = newBucket(float64(connectsPerSecond))
	}
	a.limits.Store(&limits{})
	return a
}

// Admit asks for a place for a device that has sent its CONNECT. perSource is the limit of CONNECTs per second for its source address, 0 for none.
// If the answer is empty, the caller must call Leave once: when the session ends, or when the device gets none.
func (a *Admission) Admit(now time.Time, source netip.Addr, perSource uint32) Limit {
	if n := a.sessions.Add(1); a.maxSessions > 0 && n+a.reserved.Load() > a.maxSessions {
		a.sessions.Add(-1)
		return TooManySessions
	}
	reached := a.takeRates(now, source, perSource)
	if reached != "" {
		a.sessions.Add(-1)
	}
	return reached
}

// Enter takes places for n sessions that exist already, whatever the limits say. Leave is due for each.
func (a *Admission) Enter(n int) { a.sessions.Add(int64(n)) }

// Reserve keeps n more places free for Enter. A negative n takes that back.
func (a *Admission) Reserve(n int) { a.reserved.Add(int64(n)) }

// Reserved returns the number of places that are kept free.
func (a *Admission) Reserved() int { return int(a.reserved.Load()) }

// Leave gives back the place of a device.
func (a *Admission) Leave() { a.sessions.Add(-1) }

// Sessions returns the number of places taken.
func (a *Admission) Sessions() int { return int(a.sessions.Load()) }

// takeRates takes a token of the source and one of the gateway, or neither.
func (a *Admission) takeRates(now time.Time, source netip.Addr, perSource uint32) Limit {
	if perSource == 0 {
		if a.gateway != nil && !a.gateway.take(now) {
			return GatewayRate
		}
		return ""
	}
	a.sources.mu.Lock()
	defer a.sources.mu.Unlock()
	now = a.sources.advance(now)
	b := a.sources.get(now, source, perSource)
	if !b.ready(now) {
		return SourceRate
	}
	if a.gateway != nil && !a.gateway.take(now) {
		return GatewayRate
	}
	b.AllowN(now, 1)
	return ""
}

// AdmitToNode asks for one CONNECT at a node, for a device's first attempt or a further one. It takes a token of the cluster and one of the node, or
// neither. Call it right before dialing: any delay between the two makes the rate at the broker less even.
func (a *Admission) AdmitToNode(now time.Time, cluster fsm.ClusterID, node fsm.NodeID) Limit {
	l := a.limits.Load()
	c, n := l.clusters[cluster], l.nodes[node]
	switch {
	case c == nil && n == nil:
		return ""
	case n == nil:
		if !c.take(now) {
			return ClusterRate
		}
		return ""
	case c == nil:
		if !n.take(now) {
			return NodeRate
		}
		return ""
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	n.mu.Lock() // always the cluster's bucket first
	defer n.mu.Unlock()
	switch {
	case !c.ready(now):
		return ClusterRate
	case !n.ready(now):
		return NodeRate
	}
	c.limiter.AllowN(c.last, 1)
	n.limiter.AllowN(n.last, 1)
	return ""
}

// Update takes the limits and the roster from a topology. A bucket whose limit still exists keeps its tokens.
func (a *Admission) Update(now time.Time, topo *fsm.Topology) {
	a.mu.Lock()
	defer a.mu.Unlock()
	old, next := a.limits.Load(), &limits{clusters: map[fsm.ClusterID]*bucket{}, nodes: map[fsm.NodeID]*bucket{}}
	gateways := len(topo.Gateways)
	for _, c := range topo.Clusters {
		if limit := c.Spec.ConnectsPerSecond; limit > 0 {
			next.clusters[c.ID] = old.clusters[c.ID].renew(now, share(limit, gateways))
		}
		if limit := c.Spec.NodeConnectsPerSecond; limit > 0 {
			for i := range c.Nodes {
				id := c.Nodes[i].ID
				next.nodes[id] = old.nodes[id].renew(now, share(limit, gateways))
			}
		}
	}
	a.limits.Store(next)
}
