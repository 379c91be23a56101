package proxy

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/budget"
	"github.com/turnout-mqtt/turnout/proxy/health"
	"github.com/turnout-mqtt/turnout/proxy/relay"
)

// drains are the draining nodes whose sessions are to be closed while another node of their cluster takes the devices. It belongs to the closer, except for newest.
type drains struct {
	seen  *fsm.Topology // of the last search
	next  time.Time     // when to search again although the topology is the same
	nodes map[fsm.NodeID]*drainedNode
	// probed are the nodes that are to take the devices. Nobody else knows whether those of a static cluster are up.
	probed map[fsm.NodeID]fsm.ClusterID
	// newest is the highest version of these nodes. A session with an older decision may be on one of them.
	newest atomic.Uint64
}

// drainedNode is a node whose sessions are closed.
type drainedNode struct {
	version uint64 // of the node. A session that began later found no other node, or came by a pin.
	order   fsm.CloseOrder
	since   time.Time // when this gateway learned of it
	ready   bool      // the other gateways know of it too
	pacer   budget.Pacer
	due     []uint64 // ids
	pinned  bool     // a session was left because of its pin
}

// find looks for such nodes in a topology. found reports whether there is one that sessions have not been looked for yet, and next is when to look again.
func (d *drains) find(now time.Time, topo *fsm.Topology) (found bool, next time.Duration) {
	if next = d.next.Sub(now); d.seen == topo && next > 0 {
		return false, next
	}
	next = idlePause
	nodes, newest := map[fsm.NodeID]*drainedNode{}, uint64(0)
	for _, c := range topo.Clusters {
		for i := range c.Nodes {
			n := &c.Nodes[i]
			if !n.Closes() {
				continue
			}
			if held := topo.DrainHeld(c, n); held != fsm.HoldNone && held != fsm.HoldStopped {
				continue
			}
			at := d.nodes[n.ID]
			if at == nil || at.version != n.Version {
				at = &drainedNode{version: n.Version, order: n.Close, since: now}
			}
			if left := orderDelay - now.Sub(at.since); !at.ready && left > 0 {
				next = min(next, left)
			} else if !at.ready || at.pinned {
				at.ready, at.pinned, found = true, false, true
			}
			nodes[n.ID], newest = at, max(newest, n.Version)
		}
	}
	d.nodes, d.seen, d.next = nodes, topo, now.Add(next)
	d.newest.Store(newest)
	return found, next
}

// begin begins a walk over all sessions.
func (d *drains) begin() {
	for _, n := range d.nodes {
		n.due = nil
	}
}

// add notes a session if it is on such a node.
func (d *drains) add(s *session) {
	if n := d.holds(s); n != nil {
		n.due = append(n.due, s.id)
	}
}

// holds returns the node that a session is to leave, nil if there is none.
func (d *drains) holds(s *session) *drainedNode {
	if len(d.nodes) == 0 {
		return nil
	}
	if n := d.nodes[s.place.Node]; n != nil && n.ready && s.index < n.version && s.state.Load() == closingNot {
		return n
	}
	return nil
}

// drainedEnding returns the ending for a session on a draining node. As with silentMove, the device sees its connection close in either mode, so that
// it comes back at once.
func drainedEnding(m fsm.CloseMode) ending {
	return ending{cause: relay.CauseMoved, will: m == fsm.ClosePlain}
}

// emptyNodes closes sessions on draining nodes, as fast as the rates of the fleet and of the drains allow, and returns how long to wait for more. Pinned
// devices stay, because a pin holds on a draining node too; the closer looks at them again after a while.
func (c *closer) emptyNodes(ctx context.Context, now time.Time) time.Duration {
	pause := idlePause
	topo := c.tables.Topology()
	c.drains.probed = nil
	if len(c.drains.nodes) == 0 || topo.Settings.Closing.Rate() == 0 {
		return pause
	}
	gateways := float64(max(1, len(topo.Gateways)))
	for id, n := range c.drains.nodes {
		if len(n.due) > 0 && !c.othersAnswer(topo.ClusterOfNode(id), id) {
			pause = min(pause, health.ProbePause)
			continue
		}
		if n.order.PerSecond > 0 {
			n.pacer.Set(now, float64(n.order.PerSecond)/gateways)
		}
		for ; len(n.due) > 0 && ctx.Err() == nil && c.tables.Topology().Settings.Closing.Rate() > 0; n.due = n.due[1:] {
			s := c.sessions.get(n.due[0])
			if s == nil || c.drains.holds(s) != n {
				continue
			}
			if rec, _ := c.tables.Device(s.key); rec.Pin == s.place.Node {
				n.pinned = true
				continue
			}
			if wait := max(c.pacer.Wait(now), n.pacer.Wait(now)); wait > 0 {
				pause = min(pause, wait)
				break
			}
			if c.end(s, drainedEnding(n.order.Mode)) {
				c.pacer.Take(now)
				n.pacer.Take(now)
			}
		}
		if n.pinned && len(n.due) == 0 {
			c.drains.next = now.Add(watchPause)
			pause = min(pause, watchPause)
		}
	}
	return pause
}

// othersAnswer reports whether another node of a cluster accepts connections, and has all that should take devices probed.
func (c *closer) othersAnswer(cluster *fsm.Cluster, drained fsm.NodeID) (answer bool) {
	if c.returns == nil || cluster == nil {
		return true
	}
	for i := range cluster.Nodes {
		if n := &cluster.Nodes[i]; n.ID != drained && n.Takes() {
			if c.drains.probed == nil {
				c.drains.probed = map[fsm.NodeID]fsm.ClusterID{}
			}
			c.drains.probed[n.ID] = cluster.ID
			answer = answer || c.returns.nodes.Answers(n.ID)
		}
	}
	return answer
}
