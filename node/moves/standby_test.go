package moves

import (
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// standby puts a cluster on its standby, which it names, or takes it off.
func (w *world) standby(cluster, standby fsm.ClusterName, on bool) {
	w.t.Helper()
	c := w.Topology().Cluster(cluster)
	if c.Spec.Standby == "" {
		spec := c.Spec
		spec.Standby = standby
		w.Write(&fsm.PutCluster{Name: cluster, Spec: spec})
	}
	w.Write(&fsm.SwitchStandby{Cluster: cluster, On: on, IfVersion: w.Topology().Cluster(cluster).Version})
}

// allAt puts all sessions to a node of another cluster, as when they are at the standby.
func (w *world) allAt(cluster fsm.ClusterName, node fsm.NodeName) {
	at := proxy.Place{Cluster: w.Topology().Cluster(cluster).ID, Node: w.FindNode(cluster, node).ID}
	w.mu.Lock()
	defer w.mu.Unlock()
	for k := range w.at {
		w.at[k] = at
	}
}

// TestMoveIntoAClusterOnStandby: nothing puts devices where no node answers, and a move stops when that happens.
func TestMoveIntoAClusterOnStandby(t *testing.T) {
	play(t, 2000, func(w *world) {
		w.AddCluster("north", 1, tables.Up("n1", "h:5"))
		id := w.start(westToEast(100))
		time.Sleep(5 * time.Second)
		w.standby("east", "north", true)
		m := w.until(id, in(fsm.MoveStopped))
		if m.Progress.Missing != 0 || m.Progress.Moved > 1000 || !strings.Contains(m.Reason, "go to its standby north") {
			t.Errorf("%+v", m)
		}
		refused := func(what string, err error) {
			t.Helper()
			if fsm.CodeOf(err) != fsm.CodeConflict || !strings.Contains(err.Error(), "no node of cluster east answers") {
				t.Errorf("%s: %v", what, err)
			}
		}
		_, err := w.Propose(t.Context(), &fsm.ChangeMove{Move: id, Action: fsm.MoveResume})
		refused("resume", err)
		_, err = w.moves.PlanMove(w.t.Context(), client.MoveSpec{To: "east", Keys: []string{"dev-1"}})
		refused("dry run", err)
		_, err = w.moves.PlanMove(w.t.Context(), client.MoveSpec{Kind: "rebalance", From: "east"})
		refused("rebalance", err)

		w.standby("east", "north", false)
		w.Write(&fsm.ChangeMove{Move: id, Action: fsm.MoveResume})
		m = w.until(id, in(fsm.MoveDone))
		if p := m.Progress; p.Moved != 2000 || p.Arrived != 200 || p.Missing != 0 {
			t.Errorf("%+v", p)
		}
		w.closedAtMost(1)
	})
}

// TestMoveOutOfAClusterOnStandby: its devices are at the standby. Those that move there for good stay connected.
func TestMoveOutOfAClusterOnStandby(t *testing.T) {
	play(t, 1000, func(w *world) {
		w.AddCluster("north", 1, tables.Up("n1", "h:5"))
		w.standby("west", "east", true)
		w.allAt("east", "e1")
		for _, c := range []struct{ to, warning string }{
			{"east", "they stay connected, and do not return when west is back"},
			{"north", "its devices move from its standby east"},
		} {
			p, err := w.moves.PlanMove(w.t.Context(), client.MoveSpec{From: "west", To: c.to})
			if err != nil || p.Connected != 100 || !strings.Contains(strings.Join(p.Warnings, "\n"), c.warning) {
				t.Errorf("to %s: %+v, %v", c.to, p, err)
			}
		}
		m := w.until(w.start(client.MoveSpec{From: "west", To: "north", Pattern: "*0", Percent: 50}), in(fsm.MoveDone))
		moved := m.Progress.Live
		if moved < 20 || moved != m.Progress.Arrived {
			t.Errorf("%+v", m.Progress)
		}
		m = w.until(w.start(westToEast(200)), in(fsm.MoveDone))
		if p := m.Progress; p.Live+moved != 100 || p.Arrived != p.Live {
			t.Errorf("%+v", p)
		}
		w.mu.Lock()
		if len(w.closed) != int(moved) {
			t.Errorf("%d devices were disconnected, want the %d that went to north", len(w.closed), moved)
		}
		w.mu.Unlock()
		w.closedAtMost(1)
		p, err := w.moves.PlanMove(w.t.Context(), client.MoveSpec{From: "east", To: "north"})
		if err != nil || !strings.Contains(strings.Join(p.Warnings, "\n"), "east is the standby of west at the moment") {
			t.Errorf("%+v, %v", p, err)
		}
	})
}

// TestArrivalAtTheStandby: a device that was moved, and is at the standby of its new cluster when the move goes on, is not waited for.
// It has not arrived either.
func TestArrivalAtTheStandby(t *testing.T) {
	play(t, 400, func(w *world) {
		w.AddCluster("north", 1, tables.Up("n1", "h:5"))
		w.mu.Lock()
		w.refuse = func(fsm.DeviceKey) (string, string) { return "node_down", "no node answers" }
		w.mu.Unlock()
		spec := westToEast(10)
		spec.Arrive = 600
		id := w.start(spec)
		time.Sleep(3 * time.Second)
		w.standby("east", "north", true)
		w.until(id, in(fsm.MoveStopped))
		w.mu.Lock()
		guests := len(w.offline)
		w.guests = w.Topology().Cluster("north").ID
		for k := range w.offline {
			w.at[k] = proxy.Place{Cluster: w.guests, Node: w.FindNode("north", "n1").ID}
			delete(w.offline, k)
		}
		w.refuse = func(fsm.DeviceKey) (string, string) { return "", "" }
		w.mu.Unlock()
		w.standby("east", "north", false)
		w.Write(&fsm.ChangeMove{Move: id, Action: fsm.MoveResume})
		if m := w.until(id, in(fsm.MoveDone)); guests == 0 || int(m.Progress.Arrived) != 40-guests ||
			reportProgress(m).Pending != guests || m.Progress.Missing != 0 {
			t.Errorf("%d guests, %+v", guests, m.Progress)
		}
	})
}
