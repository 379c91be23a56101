package fsm

import (
	"fmt"
	"strconv"
	"strings"
)

// moveCommand is an operator's command about a move of devices.
type moveCommand interface {
	recordable
	describeMove(before, after moveLog) Change
}

// describe is not called, see moveCommand.
func (c *StartMove) describe(_, _ *Topology) Change { return Change{} }

func (c *ChangeMove) describe(_, _ *Topology) Change { return Change{} }

func (c *StartMove) describeMove(before, after moveLog) Change {
	if before.last() == after.last() {
		return Change{}
	}
	m := after.find(after.last())
	out := Change{Operation: "start move", Name: strconv.FormatUint(uint64(m.ID), 10)}
	s := &m.Spec
	if s.Rebalance {
		out.Operation, out.Cluster = "start rebalance", s.From
	}
	var d differ
	if !s.Rebalance {
		d.add("cluster", string(s.From), string(s.To))
		d.add("from_node", "", string(s.FromNode))
	}
	if c.EvenRing {
		d.add("ring.algorithm", strconv.Itoa(RingAlgorithm1), strconv.Itoa(RingAlgorithm2))
	}
	d.add("devices", "", numberText(m.Progress.Total))
	d.add("prefix", "", string(s.Prefix))
	d.add("pattern", "", s.Pattern)
	d.add("percent", "", shareText(s.Share))
	d.add("keys", "", boolText(s.Listed))
	d.add("placed_only", "", boolText(s.PlacedOnly))
	d.add("rate", "", numberText(s.Rate))
	d.add("close", "", s.Close.String())
	var waves []string
	for _, w := range s.Waves {
		waves = append(waves, fmt.Sprintf("%s%%, wait %d s", shareText(w.Share), w.Wait))
	}
	d.add("waves", "", strings.Join(waves, ", "))
	d.add("window", "", s.Window)
	d.add("force", "", boolText(s.Force))
	d.fill(&out)
	return out
}

// shareText writes a share as a percentage.
func shareText(share uint32) string {
	if share == 0 {
		return ""
	}
	return strconv.FormatFloat(float64(share)*100/ShareWhole, 'f', -1, 64)
}

func (c *ChangeMove) describeMove(before, after moveLog) Change {
	old, now := before.find(c.Move), after.find(c.Move)
	if old == now {
		return Change{}
	}
	out := Change{Operation: string(c.Action) + " move", Name: strconv.FormatUint(uint64(c.Move), 10)}
	var d differ
	d.add("state", old.state(), now.state())
	d.add("force", boolText(old.Spec.Force), boolText(now.Spec.Force))
	d.fill(&out)
	return out
}

// state names the state for the history.
func (m *Move) state() string {
	if m.Reverting && m.State == MoveRunning {
		return "reverting"
	}
	return m.State.String()
}

// String returns the state as the API spells it.
func (s MoveState) String() string {
	switch s {
	case MoveListing:
		return "waiting"
	case MoveRunning:
		return "running"
	case MovePaused:
		return "paused"
	case MoveStopped:
		return "stopped"
	case MoveCancelled:
		return "cancelled"
	case MoveDone:
		return "done"
	case MoveReverted:
		return "reverted"
	}
	return "unknown"
}
