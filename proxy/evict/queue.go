package evict

import (
	"context"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/budget"
	"github.com/turnout-mqtt/turnout/proxy/health"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// policy is one reason to close sessions. Only check is required.
type policy struct {
	// check says whether a session is due. It runs in the scan, and again right before the session is closed.
	check func(*candidate) (decision, bool)
	// ready says whether the devices of a queue have a node to go to. It adds the nodes that it waits for to watch.
	ready func(c *candidate, d *decision, nodes Nodes, watch map[fsm.NodeID]fsm.ClusterID) bool
	// explain gives the reason and its words for the connection log, right before the session is closed.
	explain func(*fsm.Tables, *candidate, *decision) (reason, text string)
	closed  func(*candidate)
}

// candidate is a session with what the tables say about it.
type candidate struct {
	*session.Session
	record fsm.Device // zero if there is none
	topo   *fsm.Topology
	now    time.Time
}

// decision says when and how a policy closes a session.
type decision struct {
	ending    session.Ending
	group     uint32     // sessions of one policy and group share perSecond
	perSecond uint32     // on all gateways together; 0: only the fleet's rate applies
	home      fsm.NodeID // the node that the device waits for, if any
	notBefore time.Time
}

type pacerKey struct {
	policy int // position in Scheduler.policies
	group  uint32
}

type queueKey struct {
	pacerKey
	home fsm.NodeID
}

func (d *decision) queueKey(policy int) queueKey { return queueKey{pacerKey{policy, d.group}, d.home} }

// queue holds due sessions that wait for the same things.
type queue struct {
	queueKey
	ids []uint64
}

func (s *Scheduler) queueOf(key queueKey) *queue {
	q := s.queueByKey[key]
	if q == nil {
		q = &queue{queueKey: key}
		s.queueByKey[key], s.queues = q, append(s.queues, q)
		slices.SortStableFunc(s.queues, func(a, b *queue) int { return a.policy - b.policy })
		if s.pacers[key.pacerKey] == nil {
			s.pacers[key.pacerKey] = &budget.Pacer{}
		}
	}
	return q
}

// enqueueDue queues a session, or plans a scan for the time when it may be closed.
func (s *Scheduler) enqueueDue(c *candidate, policy int, d *decision) {
	if !d.notBefore.After(c.now) {
		q := s.queueOf(d.queueKey(policy))
		q.ids = append(q.ids, c.ID)
	} else if s.rescanAt.IsZero() || d.notBefore.Before(s.rescanAt) {
		s.rescanAt = d.notBefore
	}
}

// closeDue closes what the rates allow and returns how long to wait for more. The queues of one policy take turns, and
// a later policy gets what is left. It looks at the stop switch before each session.
func (s *Scheduler) closeDue(ctx context.Context, now time.Time) time.Duration {
	pause, watch := idlePause, map[fsm.NodeID]fsm.ClusterID{}
	active := slices.DeleteFunc(slices.Clone(s.queues), func(q *queue) bool { return len(q.ids) == 0 })
	for i := 0; len(active) > 0 && ctx.Err() == nil && s.Tables.Topology().Settings.Closing.Rate() > 0; {
		if i >= len(active) || active[i].policy != active[0].policy {
			i = 0
		}
		if wait := s.closeFirst(active[i], now, watch); wait > 0 {
			pause, active = min(pause, wait), slices.Delete(active, i, i+1)
		} else {
			i++
		}
	}
	if s.Nodes.Watch(watch); len(watch) > 0 {
		pause = min(pause, health.ProbePause)
	}
	return pause
}

// closeFirst closes the first session of a queue that is still due. If it cannot, it returns how long the queue waits.
func (s *Scheduler) closeFirst(q *queue, now time.Time, watch map[fsm.NodeID]fsm.ClusterID) time.Duration {
	p, pacer := &s.policies[q.policy], s.pacers[q.pacerKey]
	for ; len(q.ids) > 0; q.ids = q.ids[1:] {
		first := s.Sessions.Get(q.ids[0])
		if first == nil || first.Closing() {
			continue
		}
		c := s.readCandidate(first, now)
		d, due := p.check(&c)
		switch {
		case !due:
			continue
		case d.queueKey(q.policy) != q.queueKey || d.notBefore.After(now): // the order has changed since the scan
			s.enqueueDue(&c, q.policy, &d)
			s.Wake()
			continue
		case c.topo.Settings.Closing.Rate() == 0, p.ready != nil && !p.ready(&c, &d, s.Nodes, watch):
			return idlePause
		}
		gateways := float64(max(1, len(c.topo.Gateways)))
		s.fleetPacer.Set(now, float64(c.topo.Settings.Closing.Rate())/gateways)
		if d.perSecond > 0 {
			pacer.Set(now, float64(d.perSecond)/gateways)
		} else {
			*pacer = budget.Pacer{}
		}
		if wait := max(s.fleetPacer.Wait(now), pacer.Wait(now)); wait > 0 {
			return wait
		}
		if p.explain != nil {
			d.ending.Detail, d.ending.Text = p.explain(s.Tables, &c, &d)
		}
		if q.ids = q.ids[1:]; first.Close(&d.ending) {
			s.fleetPacer.Take(now)
			pacer.Take(now)
			if p.closed != nil {
				p.closed(&c)
			}
		}
		return 0
	}
	q.ids = nil
	return idlePause
}
