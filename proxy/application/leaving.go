package application

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

const (
	// moveRetry is how long a link stays at a draining node because no other node has accepted it.
	moveRetry = 30 * time.Second
	// A retired leg ends after quietChecks checks in a row without a device and without a message. If other clients of
	// the broker keep publishing, it ends after calmChecks without a device and without a backlog.
	quietChecks = 10
	calmChecks  = 60
)

var (
	errMoving  = errors.New("the session moves away from a draining node")
	errFetched = errors.New("the broker is no longer in the tables, and has nothing more")
)

// takesSessions reports whether new links should go to a node.
func takesSessions(n fsm.Node) bool { return n.Address != "" && n.State == fsm.NodeUp && !n.Leaving() }

// shouldMove reports whether the link's node is draining, and another node can take the session over. A session that
// ends with its connection stays, because the move would lose the messages in between. The caller holds s.mu.
func (k *link) shouldMove(t *fsm.Topology) bool {
	c := t.ClusterByID(k.leg.place.Cluster)
	if c == nil || k.leg.place.Node != 0 || !k.canResume() {
		return false
	}
	n, _ := c.Node(k.node.ID)
	return n.Leaving() && slices.ContainsFunc(c.Nodes, takesSessions) &&
		(!k.node.Leaving() || time.Since(k.began) > moveRetry)
}

// watchPlace ends the link when its session should move to another node, when the messages that it has shed are due, or
// when its retired leg has nothing more to deliver. It returns when ctx ends.
func (k *link) watchPlace(ctx context.Context) {
	s := k.session
	var wait retirement
	for pause(ctx, s.srv.timers.check) {
		s.mu.Lock()
		k.hasStalled()
		k.checked = time.Now()
		k.noteEmptied()
		move, retired := s.accepted && k.shouldMove(s.srv.opts.Tables.Topology()), k.leg.retired
		move = move || k.shedding && k.leg.inbox.len() == 0
		s.mu.Unlock()
		switch {
		case move && !s.compareClaims(ctx): // the next link must not take the session from a newer instance
			k.leaveNode(ctx)
		case !retired || s.srv.opts.IsDeserted != nil && !s.srv.opts.IsDeserted(ctx, k.leg.place):
			wait = retirement{}
		case wait.isOver(k):
			k.stop(errFetched)
		}
	}
}

// leaveNode ends the link at a moment when nothing is unacknowledged in either direction, so that the next link repeats
// no message. If that moment does not come in time, the brokers and lanes send those messages again.
func (k *link) leaveNode(ctx context.Context) {
	s := k.session
	s.mu.Lock()
	defer s.mu.Unlock()
	k.leaving, k.leg.heldBack = true, k
	s.waitUntil(ctx, s.srv.timers.straggler, func() bool {
		return k.leg.unacked == 0 && len(k.inFlight) == 0 && len(k.requests) == 0
	})
	k.stop(errMoving)
}

// releaseHeldBack decides about the messages that the previous link has held back. A resumed session sends them again.
// Otherwise this gateway has the only copies. The caller holds s.mu.
func (l *leg) releaseHeldBack(resumed bool) {
	if l.heldBack != nil {
		l.heldBack.resent, l.heldBack = resumed, nil
		l.session.deliverMessages()
	}
}

// retirement counts the checks of a retired leg at whose broker no device is connected.
type retirement struct {
	quiet, calm int
	received    uint64 // by the link, at the last check
}

// isOver reports whether the link may end. Silence alone proves nothing, because the broker may be frozen. So each
// check asks for a new proof that the broker has no queue, and the next check needs it.
func (r *retirement) isOver(k *link) bool {
	k.session.mu.Lock()
	defer k.session.mu.Unlock()
	p := &k.probe
	switch {
	case k.hasBacklog():
		r.quiet, r.calm = 0, 0
	case p.received != r.received || p.acked < p.received:
		r.quiet, r.calm = 0, r.calm+1
	default:
		r.quiet, r.calm = r.quiet+1, r.calm+1
	}
	over := p.proofsDue == 0 && (r.quiet >= quietChecks || r.calm >= calmChecks)
	r.received = p.received
	k.doubtQueue()
	return over
}

// retireLegs handles the legs that are not among the places of the tables. Those with a link keep it and their slot,
// as long as slots are left. All others end: a broker that the tables do not list gets no credentials. The caller
// holds s.mu.
func (s *session) retireLegs(t *fsm.Topology, places []fsm.Leg) {
	room := maxLegs - len(places)
	s.legs = slices.DeleteFunc(s.legs, func(l *leg) bool {
		if l.retired = !slices.Contains(places, l.place); !l.retired {
			return false
		}
		// A new leg to the same broker takes the session over, and the broker might publish the will for that.
		if l.link != nil && room > 0 && !(l.carriesWill() && s.listsAddress(t, l.link.node.Address)) {
			room--
			return false
		}
		if l.releaseHeldBack(false); l.stop != nil {
			l.stop()
		}
		return true
	})
}

// listsAddress reports whether a cluster of the listener has a node with this address.
func (s *session) listsAddress(t *fsm.Topology, address string) bool {
	return slices.ContainsFunc(t.Clusters, func(c *fsm.Cluster) bool {
		return c.Name.In(s.listener.Clusters) &&
			slices.ContainsFunc(c.Nodes, func(n fsm.Node) bool { return n.Address == address })
	})
}

// dropIfRetired removes a retired leg whose link has ended, and reports whether it was one.
func (l *leg) dropIfRetired(why error) bool {
	s := l.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if !l.retired {
		return false
	}
	if !errors.Is(why, errFetched) && s.srv.logRate.Allow() {
		s.log.Warn("application lost a broker that is no longer in the tables", "broker", l.name, "error", why)
	}
	s.legs = slices.DeleteFunc(s.legs, func(other *leg) bool { return other == l })
	l.releaseHeldBack(false)
	l.stop()
	s.noteChange()
	return true
}
