package fsm

import (
	"slices"
	"strings"
)

func (t *Tables) applyStartMove(index uint64, c *StartMove) Result {
	if refused := c.check(t.topo.Load(), t.moves.open()); refused != nil {
		return refusal(refused)
	}
	m := &Move{
		ID: t.moves.last() + 1, Spec: c.Spec, State: MoveRunning, By: c.By, Started: c.Millis, Last: c.Millis, Version: index, Progress: MoveProgress{Total: c.Total},
	}
	m.Traced = t.topo.Load().Features >= Level7
	if c.Spec.Listed {
		m.State = MoveListing
	}
	if c.EvenRing {
		t.switchToEvenRing(index, c.Spec.To)
	}
	t.moves = t.moves.with(m)
	return Result{Version: index, Move: m.ID}
}

// Check says why the tables would refuse the command, nil if they would not.
func (c *StartMove) Check(t *Tables) error {
	return c.check(t.Topology(), t.state.Load().moves.open())
}

func (c *StartMove) check(topo *Topology, open []*Move) error {
	s := &c.Spec
	if s.From != "" {
		from := topo.Cluster(s.From)
		switch {
		case from == nil:
			return invalid("from", "no such cluster")
		case s.Rebalance && from.Spec.NotSticky && !c.EvenRing:
			return invalid("from", "its devices have no node of their own, because the cluster is not sticky: there is nothing to rebalance")
		case s.FromNode != "":
			if _, ok := from.NodeByName(s.FromNode); !ok {
				return invalid("from_node", "no such node in this cluster")
			}
		}
	}
	if err := checkMoveTarget(topo, s.To, "to"); err != nil {
		return err
	}
	if len(open) >= MaxOpenMoves {
		return NewError(CodeInUse, "", "there are %d moves that have not ended; cancel one first", len(open))
	}
	return checkMoveOverlap(s, 0, open)
}

// checkMoveTarget refuses a cluster that takes no devices.
func checkMoveTarget(topo *Topology, name ClusterName, field string) error {
	c := topo.Cluster(name)
	switch {
	case c == nil:
		return invalid(field, "no such cluster")
	case c.OnStandby:
		return NewError(CodeConflict, field, "no node of cluster %s answers, so its devices would go to its standby %s first; wait until the cluster is back", c.Name, c.Spec.Standby)
	case len(c.Nodes) == 0:
		return NewError(CodeConflict, field, "the cluster has no nodes")
	case !slices.ContainsFunc(c.Nodes, func(n Node) bool { return !n.Leaving() }):
		return NewError(CodeConflict, field, "all nodes of the cluster are being drained")
	case c.NodesTaking() == 0:
		return NewError(CodeConflict, field, "no node of the cluster is up")
	}
	return nil
}

// Takes reports whether the node is up and takes new devices.
func (n *Node) Takes() bool { return n.State == NodeUp && !n.Draining && n.Address != "" }

// NodesTaking returns how many nodes of the cluster are up and take new devices.
func (c *Cluster) NodesTaking() int {
	taking := 0
	for i := range c.Nodes {
		if c.Nodes[i].Takes() {
			taking++
		}
	}
	return taking
}

// checkMoveOverlap refuses a move that may select the same devices as one that has not ended, or devices that this brings. self is left out.
func checkMoveOverlap(s *MoveSpec, self MoveID, open []*Move) error {
	for _, m := range open {
		if m.ID != self && overlap(s, &m.Spec) {
			return NewError(CodeInUse, "from", "move %d may have the same devices and has not ended; wait for its end, or cancel it", m.ID)
		}
	}
	return nil
}

// overlap reports whether devices that one move selects may be selected by the other. Devices on a list are told apart one by one.
func overlap(a, b *MoveSpec) bool {
	switch {
	case a.Listed || b.Listed:
		return false
	case !strings.HasPrefix(string(a.Prefix), string(b.Prefix)) && !strings.HasPrefix(string(b.Prefix), string(a.Prefix)):
		return false
	case a.From == b.From:
		return a.FromNode == b.FromNode || a.FromNode == "" || b.FromNode == ""
	}
	return a.From == b.To || a.To == b.From
}

func (t *Tables) applyChangeMove(index uint64, c *ChangeMove) Result {
	old := t.moves.find(c.Move)
	if old == nil {
		return refusal(NewError(CodeNotFound, "move", "no such move"))
	}
	if stale(c.IfVersion, old.Version) {
		return conflict(c.IfVersion, -1)
	}
	next := *old
	if err := next.change(c, t.topo.Load(), t.moves.open()); err != nil {
		return refusal(err)
	}
	if c.Force && (c.Action == MoveResume || c.Action == MoveRevert) {
		next.Spec.Force = true
	}
	if next.State == old.State && next.Reverting == old.Reverting && next.Until == old.Until &&
		next.Wave == old.Wave && next.Reason == old.Reason && next.Spec.Force == old.Spec.Force {
		return Result{Version: old.Version}
	}
	if c.Action != MoveWait && c.Action != MoveGoOn {
		next.Version = index
	}
	t.moves = t.moves.with(&next)
	return Result{Version: next.Version}
}

// change carries out an action. What is so already is no error.
func (m *Move) change(c *ChangeMove, topo *Topology, open []*Move) error {
	only := func(states string) error {
		return NewError(CodeConflict, "state", "the move is %s; only one that is %s can do this", m.state(), states)
	}
	switch c.Action {
	case MovePause:
		if m.State != MoveRunning && m.State != MovePaused {
			return only("running")
		}
		m.State, m.Reason, m.Until = MovePaused, "", 0
	case MoveResume:
		if m.State != MoveRunning && m.State != MovePaused && m.State != MoveStopped {
			return only("paused or stopped")
		}
		if err := m.checkTarget(topo); err != nil {
			return err
		}
		if m.State != MoveRunning {
			m.Judged = m.Progress
		}
		m.State, m.Reason, m.Until, m.Last = MoveRunning, "", 0, c.Millis
	case MoveCancel:
		if !m.State.Open() && m.State != MoveCancelled {
			return only("not over")
		}
		if m.State.Open() {
			m.end(MoveCancelled, c.Millis)
			m.Reason = c.Reason
		}
	case MoveRevert:
		return m.revert(c.Millis, topo, open)
	case MoveBegin:
		if m.State != MoveListing && m.State != MoveRunning {
			return only("new")
		}
		m.State, m.Last = MoveRunning, c.Millis
	case MoveWait, MoveGoOn, MoveStop, MoveFinish:
		if m.State != MoveRunning && (m.State != MoveListing || c.Action != MoveStop) {
			return only("running")
		}
		m.note(c)
	}
	return nil
}

// note takes down what the leader says about a move that is running.
func (m *Move) note(c *ChangeMove) {
	switch c.Action {
	case MoveWait:
		m.Until, m.Reason, m.Wave = c.Until, c.Reason, max(m.Wave, c.Wave)
	case MoveGoOn:
		m.Until, m.Reason, m.Last = 0, "", c.Millis
	case MoveStop:
		m.State, m.Reason, m.Until = MoveStopped, c.Reason, 0
	case MoveFinish:
		if m.Reverting {
			m.end(MoveReverted, c.Millis)
		} else {
			m.end(MoveDone, c.Millis)
		}
	}
}

func (m *Move) end(s MoveState, millis int64) { m.State, m.Ended, m.Reason, m.Until = s, millis, "", 0 }

func (m *Move) revert(millis int64, topo *Topology, open []*Move) error {
	switch {
	case m.Reverting && m.State.Open(), m.State == MoveReverted:
		return nil
	case m.State == MoveListing:
		return NewError(CodeConflict, "state", "no device has moved yet; cancel the move")
	}
	m.Reverting = true
	if err := m.checkTarget(topo); err != nil {
		return err
	}
	if err := checkMoveOverlap(&m.Spec, m.ID, open); err != nil {
		return err
	}
	m.State, m.After, m.Reason, m.Until, m.Ended, m.Last = MoveRunning, "", "", 0, 0, millis
	return nil
}

// checkTarget refuses a move that would put devices where nobody takes them. Devices from a list may return to several clusters, each of which is
// judged when they do.
func (m *Move) checkTarget(topo *Topology) error {
	switch {
	case !m.Reverting:
		return checkMoveTarget(topo, m.Spec.To, "to")
	case m.Spec.From != "":
		return checkMoveTarget(topo, m.Spec.From, "from")
	}
	return nil
}
