package evict

import (
	"fmt"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// Why the scheduler closed a session, as the connection log names it.
const (
	// The named move, revert or change gave the device another home. See `turnout move show N` or
	// `turnout change list --device KEY`.
	reasonReassigned = "reassigned"
	// The named change blocked the device. `turnout device unblock KEY` undoes that.
	reasonBlocked = "blocked"
	// The named change drained the device's node. See `turnout change list --cluster NAME`.
	reasonNodeDrained = "node_drained"
	// The node has left its cluster. See `turnout cluster node list NAME`.
	reasonNodeLost = "node_lost"
	// The device was sent to its home node, because it was at a fallback node or has a new pin.
	reasonReturnHome = "return_home"
	// The device was sent back from the standby, because its own cluster works again.
	reasonReturnFromStandby = "return_from_standby"
)

// laterChanges is how far behind a record the history is searched. A bulk change has its entry at its last part.
const laterChanges = 16

func explainOrder(t *fsm.Tables, c *candidate, _ *decision) (reason, text string) {
	r := &c.record
	if r.Blocked {
		return reasonBlocked, "the device was blocked" + nameOrder(t, c)
	}
	to := "no cluster"
	if cluster := c.topo.ClusterByID(r.Cluster); cluster != nil {
		to = "the cluster " + string(cluster.Name)
		if pin, ok := cluster.Node(r.Pin); ok {
			to = "the node " + string(pin.Name) + " of " + to
		} else if r.Cluster == c.Place.Cluster {
			to = "another node of " + to
		}
	}
	return reasonReassigned, "the device was reassigned to " + to + nameOrder(t, c)
}

// nameOrder names the move or the change that wrote the order into a record. It is empty if the tables do not tell.
func nameOrder(t *fsm.Tables, c *candidate) string {
	r := &c.record
	if r.Moved.Stage > fsm.StageListed {
		return fmt.Sprintf(" by move %d", r.Moved.By)
	}
	var possible []string
	if r.Enforce != fsm.CloseReturn { // only moves write that mode
		for _, change := range t.Changes(r.Version-1, laterChanges) {
			many := change.Devices
			covers := change.Device == r.Key || many != nil && many.First <= r.Key && r.Key <= many.Last
			if covers && change.Seq == r.Version {
				return " by " + nameChange(&change)
			} else if covers && change.Author.Parts {
				possible = append(possible, " by "+nameChange(&change))
			}
		}
	}
	for _, m := range t.Moves() { // a revert leaves no mark in the record
		ran := (m.Reverting || m.State == fsm.MoveReverted) && (m.State.Open() || m.Version >= r.Version)
		if to := c.topo.Cluster(m.Spec.To); ran && to != nil && to.ID == c.Place.Cluster {
			possible = append(possible, fmt.Sprintf(" by the revert of move %d", m.ID))
		}
	}
	return strings.Join(possible, " or")
}

func nameChange(c *fsm.Change) string {
	when := time.UnixMilli(c.Author.Millis).UTC().Format(time.RFC3339)
	return fmt.Sprintf("change %d (%s, %s)", c.Seq, c.Operation, when)
}

func (l *leavingNodes) explainLost(_ *fsm.Tables, c *candidate, _ *decision) (reason, text string) {
	return reasonNodeLost, fmt.Sprintf("the cluster has not listed the node %s for %d polls", l.byID[c.Place.Node].Name, lostPolls)
}

func (l *leavingNodes) explainDrained(t *fsm.Tables, c *candidate, _ *decision) (reason, text string) {
	n := l.byID[c.Place.Node]
	if n.drainText == "" {
		n.drainText = "the node " + string(n.Name) + " was drained"
		for change := range t.ChangesBefore(n.Version + 1) {
			if change.Node == n.Name && c.topo.Cluster(change.Cluster) == c.topo.ClusterOfNode(n.ID) {
				n.drainText += " by " + nameChange(&change)
				break
			}
		}
	}
	return reasonNodeDrained, n.drainText
}

func explainReturn(_ *fsm.Tables, c *candidate, d *decision) (reason, text string) {
	cluster := c.topo.ClusterByID(fsm.ClusterID(d.group))
	if home, ok := cluster.Node(d.home); ok {
		return reasonReturnHome, "the device was sent to its home node " + string(home.Name) + ", which is up"
	}
	return reasonReturnFromStandby, "the device was sent back from the standby to the cluster " + string(cluster.Name)
}
