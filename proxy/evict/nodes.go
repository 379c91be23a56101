package evict

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

const (
	// lostPolls is how many polls must have left a node out before its sessions are closed. A node that does not reply
	// to another one in time is missing from one answer, and is there again in the next.
	lostPolls = 3
	// pinPause is the time between two looks at a pinned device on a draining node.
	pinPause = time.Minute
)

// leavingNodes has the policies for nodes that devices must leave.
type leavingNodes struct {
	changed atomic.Uint64 // index of the last topology that changed a cluster; any goroutine may read it
	seen    *fsm.Topology
	byID    map[fsm.NodeID]*leavingNode
}

// leavingNode is lost, drained or both. Sessions that began after its Version stay: they found no other node.
type leavingNode struct {
	*fsm.Node
	lostAt    time.Time // its cluster does not list it, so its devices are cut off from the rest; zero: it is listed
	drainAt   time.Time // the other gateways know of the drain by then; zero: there is none, or it is on hold
	drainText string    // for the connection log; made when the first session is closed
}

// followTopology finds the leaving nodes. It reports whether the topology can make any session due.
func (l *leavingNodes) followTopology(now time.Time, topo *fsm.Topology) bool {
	old, before := l.seen, l.byID
	l.seen = topo
	if old == topo || old != nil && slices.EqualFunc(old.Clusters, topo.Clusters, func(a, b *fsm.Cluster) bool {
		return a.Version == b.Version && a.NodesVersion == b.NodesVersion && a.OnStandby == b.OnStandby
	}) {
		return false
	}
	l.changed.Store(topo.Index)
	l.byID = map[fsm.NodeID]*leavingNode{}
	for _, c := range topo.Clusters {
		anyUp := slices.ContainsFunc(c.Nodes, func(n fsm.Node) bool { return n.State == fsm.NodeUp })
		for i := range c.Nodes {
			n, was := leavingNode{Node: &c.Nodes[i]}, leavingNode{}
			if known := before[n.ID]; known != nil && known.Version == n.Version {
				was = *known
			}
			if n.State == fsm.NodeSuspect && anyUp {
				n.lostAt = cmp.Or(was.lostAt, now.Add(lostPolls*time.Duration(c.Spec.PollSeconds)*time.Second))
			}
			if held := topo.DrainHeld(c, n.Node); n.Closes() && (held == fsm.HoldNone || held == fsm.HoldStopped) {
				n.drainAt = cmp.Or(was.drainAt, now.Add(orderDelay))
			}
			if !n.lostAt.IsZero() || !n.drainAt.IsZero() {
				l.byID[n.ID] = new(n)
			}
		}
	}
	return true
}

// silentEnding is for a device that must come back at once. It only sees its connection close: some clients, those with
// libmosquitto for example, do not connect again after a DISCONNECT.
func silentEnding() session.Ending { return session.Ending{Cause: relay.CauseMoved} }

// checkLost is the policy for lost nodes. Devices with a strict pin stay: they have nowhere else to go.
func (l *leavingNodes) checkLost(c *candidate) (decision, bool) {
	n := l.byID[c.Place.Node]
	if n == nil || n.lostAt.IsZero() || c.Index >= n.Version || c.record.PinStrict && c.record.Pin == n.ID {
		return decision{}, false
	}
	return decision{ending: silentEnding(), notBefore: n.lostAt}, true
}

// checkDrained is the policy for draining nodes. A pin holds on them, so a pinned device stays while it has its pin.
func (l *leavingNodes) checkDrained(c *candidate) (decision, bool) {
	n := l.byID[c.Place.Node]
	if n == nil || n.drainAt.IsZero() || c.Index >= n.Version {
		return decision{}, false
	}
	d := decision{ending: silentEnding(), group: uint32(n.ID), perSecond: n.Close.PerSecond, notBefore: n.drainAt}
	d.ending.Will = n.Close.Mode == fsm.ClosePlain
	if c.record.Pin == n.ID {
		d.notBefore = c.now.Add(pinPause)
	}
	return d, true
}

// otherNodeAnswers probes the nodes that take the devices of a drain. Their state in the tables lags behind.
func otherNodeAnswers(c *candidate, _ *decision, nodes Nodes, watch map[fsm.NodeID]fsm.ClusterID) (answers bool) {
	cluster := c.topo.ClusterOfNode(c.Place.Node)
	for i := 0; cluster != nil && i < len(cluster.Nodes); i++ {
		if n := &cluster.Nodes[i]; n.ID != c.Place.Node && n.Takes() {
			watch[n.ID] = cluster.ID
			answers = answers || nodes.Answers(n.ID)
		}
	}
	return answers
}
