package evict

import (
	"maps"
	"slices"
	"sync"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// checkOrder is the policy for devices whose record has an order to close sessions in the wrong place.
func checkOrder(c *candidate) (decision, bool) {
	r := &c.record
	d := decision{ending: session.NewEnding(r.Enforce, relay.CauseMoved), group: uint32(r.Pace), perSecond: r.Pace.PerSecond()}
	if r.Blocked && r.Enforce != fsm.ClosePlain { // a blocked device must not look for another server
		d.ending.Code = mqtt.CodeAdministrativeAction
	}
	return d, isMisplaced(c.Session, r, c.topo.ClusterByID(r.Cluster))
}

// isMisplaced reports whether a record has an order that is newer than a session and puts its device elsewhere. cluster
// is that of the record, nil if it does not exist.
func isMisplaced(s *session.Session, r *fsm.Device, cluster *fsm.Cluster) bool {
	switch {
	case r.Enforce == fsm.CloseNextConnect, r.Version <= s.Index:
		return false
	case r.Blocked:
		return true
	case cluster != nil && cluster.OnStandby: // the device would go to the standby, and be disconnected again later
		return false
	case r.Cluster != s.Place.Cluster:
		return true
	case cluster == nil:
		return false
	case r.Moved.Cluster == r.Cluster && r.Moved.Stage.Returning(): // a rebalance is reverted
		return r.Binding != s.Place.Node
	case r.Moved.Cluster == r.Cluster && r.Binding == 0 && r.Pin == 0: // a rebalance takes it off a node
		return r.Moved.Node == s.Place.Node
	}
	pin, member := cluster.Node(r.Pin)
	return member && pin.Address != "" && pin.ID != s.Place.Node
}

const (
	requestPolicy = 0  // position in Scheduler.policies
	minPrune      = 64 // requests that are kept without looking whether their sessions have ended
)

// requests is the policy for sessions that an operator asked to close.
type requests struct {
	mu      sync.Mutex
	endings map[uint64]session.Ending // by session id
	fresh   []uint64                  // ids that are not in the queue yet
	pruneAt int
}

// Request asks for the end of a session and reports whether it exists. It is closed ahead of all others, when the rate
// allows. fsm.CloseNextConnect closes nothing. Any goroutine may call it.
func (s *Scheduler) Request(id uint64, mode fsm.CloseMode, cause relay.Cause) bool {
	if mode == fsm.CloseNextConnect {
		return s.Sessions.Get(id) != nil
	}
	return s.RequestEnding(id, session.NewEnding(mode, cause))
}

// RequestEnding is Request with a given ending.
func (s *Scheduler) RequestEnding(id uint64, e session.Ending) bool {
	exists, r := s.Sessions.Get(id) != nil, &s.requests
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, again := r.endings[id]; exists && !again {
		r.endings[id], r.fresh = e, append(r.fresh, id)
		s.Wake()
	}
	return exists
}

// FindRequest returns the ending that was requested for a session. Any goroutine may call it.
func (s *Scheduler) FindRequest(id uint64) (e session.Ending, requested bool) {
	s.requests.mu.Lock()
	defer s.requests.mu.Unlock()
	e, requested = s.requests.endings[id]
	return e, requested
}

func (r *requests) checkRequest(c *candidate) (decision, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	ending, requested := r.endings[c.ID]
	return decision{ending: ending}, requested
}

// moveInto queues new requests. Whenever their number has doubled, it forgets those whose sessions have ended.
func (r *requests) moveInto(q *queue, sessions *session.Table) {
	r.mu.Lock()
	defer r.mu.Unlock()
	q.ids, r.fresh = append(q.ids, r.fresh...), nil
	if len(r.endings) >= max(minPrune, r.pruneAt) {
		maps.DeleteFunc(r.endings, func(id uint64, _ session.Ending) bool { return sessions.Get(id) == nil })
		q.ids = slices.DeleteFunc(q.ids, func(id uint64) bool { return sessions.Get(id) == nil })
		r.pruneAt = 2 * len(r.endings)
	}
}
