package evict

import (
	"cmp"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/route"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

const (
	// minBackoff is how long a device stays away after its home declined it or a return failed. It doubles each time.
	minBackoff = time.Minute
	maxBackoff = 24 * time.Hour
	// maxSentHome is the number of devices whose returns are remembered.
	maxSentHome = 100_000
)

// returns is the policy for devices that are away from their home node, or at a standby that is not needed any more.
type returns struct {
	view func() *route.View
	bind func(*session.Session)

	mu   sync.Mutex          // guards sent
	sent map[uint64]sentHome // by hashDevice
}

// sentHome is a series of returns. Devices that share a key share it too, because their client identifiers may be random.
type sentHome struct {
	first, last int64 // Unix time in nanoseconds
	times       uint8 // in a row; all but the last one failed
}

// countFailures returns 0 for a session from before the series, which cannot be the result of a return.
func (h sentHome) countFailures(s *session.Session) uint8 {
	if since := s.Since().UnixNano(); since >= h.first && since-h.last < int64(minBackoff) {
		return h.times
	}
	return 0
}

func (r *returns) checkAway(c *candidate) (decision, bool) {
	home := r.findHome(c)
	if _, ordered := checkOrder(c); home == nil || ordered { // an order has its own rate and ending
		return decision{}, false
	}
	cluster := c.topo.ClusterOfNode(home.ID)
	if cluster == nil || cluster.Spec.ReturnRate() == 0 {
		return decision{}, false
	}
	d := decision{ending: silentEnding(), group: uint32(cluster.ID), perSecond: cluster.Spec.ReturnRate(), home: home.ID}
	if c.Away() == session.AtStandby {
		d.home = 0 // the leader has seen the cluster work
	}
	if failed := r.countFailures(c.Session); c.Away() == session.Declined || c.Away() != session.AtHome && failed > 0 {
		d.notBefore = c.Since().Add(min(maxBackoff, minBackoff<<failed))
	}
	return d, true
}

// nameDevice returns the key of a device, or its client identifier if it has no key. Without either, no session waits for it.
func nameDevice(s *session.Session) fsm.DeviceKey { return cmp.Or(s.Key, fsm.DeviceKey(s.ClientID())) }

func hashDevice(s *session.Session) uint64 {
	if s.Key != "" {
		return session.KeyHash(s.Key)
	}
	return session.KeyHash(nameDevice(s)) ^ s.IDTail()
}

// findHome returns the node that a device belongs on, nil if its session may stay.
func (r *returns) findHome(c *candidate) *fsm.Node {
	view, away := r.view(), c.Away() != session.AtHome
	switch {
	case nameDevice(c.Session) == "", !away && c.record.Version <= c.Index: // its routing knew the record
		return nil
	case away && c.record.Cluster == c.Place.Cluster && view.Evicted(&c.record) != nil:
		r.bind(c.Session) // the brokers moved it before this gateway learned of their evacuation
		return nil
	case c.Away() == session.AtStandby:
		return view.BackFrom(c.StandbyOf(), &c.record, c.Index)
	case c.Key == "":
		return view.Home(c.Place.Cluster, &fsm.Device{Binding: c.Home()}, 0, false)
	}
	if home := view.Home(c.Place.Cluster, &c.record, session.KeyHash(c.Key), away); home != nil && home.ID != c.Place.Node {
		return home
	}
	return nil
}

// countFailures returns how often in a row the device was sent home and came back elsewhere at once.
func (r *returns) countFailures(s *session.Session) uint8 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.sent[hashDevice(s)].countFailures(s)
}

func (r *returns) rememberReturn(c *candidate) {
	r.storeReturns(c.Session, c.now, r.countFailures(c.Session)+1)
}

func (r *returns) storeReturns(s *session.Session, at time.Time, times uint8) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.sent) >= maxSentHome {
		clear(r.sent)
	}
	device, next := hashDevice(s), sentHome{at.UnixNano(), at.UnixNano(), min(times, 16)}
	if old, known := r.sent[device]; known && s.Since().UnixNano()-old.last < int64(minBackoff) {
		next = sentHome{min(old.first, next.first), max(old.last, next.last), max(old.times, next.times)}
	}
	r.sent[device] = next
}

// FailedReturns returns the argument of Inherited for a session that goes to the next process.
func (s *Scheduler) FailedReturns(one *session.Session) uint8 { return s.home.countFailures(one) }

// Inherited is Added for a session of the previous process. The device keeps its backoff.
func (s *Scheduler) Inherited(one *session.Session, failedReturns uint8) {
	if failedReturns > 0 {
		s.home.storeReturns(one, one.Since(), failedReturns)
	}
	s.Added(one)
}

func homeIsSteady(_ *candidate, d *decision, nodes Nodes, watch map[fsm.NodeID]fsm.ClusterID) bool {
	if d.home == 0 {
		return true
	}
	watch[d.home] = fsm.ClusterID(d.group)
	return nodes.Steady(d.home)
}
