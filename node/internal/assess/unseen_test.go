package assess

import (
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
)

// useEMQX makes west a cluster of EMQX, whose nodes stay as they are.
func (w *world) useEMQX() {
	w.Write(w.putCluster("west", func(s *fsm.ClusterSpec) {
		s.Driver, s.ManagementURLs, s.Credential = fsm.DriverEMQX, []string{"http://w1:18083"}, "file:/key"
	}))
}

func removeNode(node fsm.NodeName) *fsm.UpdateNodes {
	return &fsm.UpdateNodes{Cluster: "west", Remove: []fsm.NodeName{node}}
}

// In these cases the tables have no proof of a loss, and none against one.
func TestFindingsAboutWhatGatewaysHaveNotSeen(t *testing.T) {
	readdress := func(s *fsm.ClusterSpec) { s.Addresses["e1"] = "other:1883" }
	runChanges(t, []changeCase{
		{"an imported device leaves a cluster that carries nothing", func(w *world) fsm.Command {
			w.write(w.putCluster("east", withoutCarrying))
			w.Assign("old", "east")
			return assign("old", "west")
		}, "1 east>west", "sessions_unplaced 1 old"},
		{"a new address under the queue of an absent application", func(w *world) fsm.Command {
			w.leaveApplication("*")
			return w.putCluster("east", readdress)
		}, "", "broker_replaced 1 billing"},
		{"a new address, and the application has caught up", func(w *world) fsm.Command {
			w.connectApplication("*")
			return w.putCluster("east", readdress)
		}, "", ""},
		{"new addresses for all nodes that share sessions", func(w *world) fsm.Command {
			w.write(w.putCluster("west", func(s *fsm.ClusterSpec) { s.Sharing = fsm.SharingCluster }))
			return w.putCluster("west", func(s *fsm.ClusterSpec) { s.Addresses["w1"], s.Addresses["w2"] = "x:1883", "y:1883" })
		}, "", "broker_replaced 1 d; broker_replaced 3 a,b,c"},
		{"remove an EMQX node with sleeping devices", func(w *world) fsm.Command {
			w.useEMQX()
			return removeNode("w2")
		}, "", "sessions_waiting 1 d"},
		{"remove an EMQX node with an absent application", func(w *world) fsm.Command {
			w.useEMQX()
			w.visit("d", "west", "w1", "devices/d/cmd")
			w.leaveApplication("west")
			w.editApplication(func(a *fsm.Application) { a.Legs[0].At = w.place("west", "w2").Node })
			return removeNode("w2")
		}, "", "application_session 1 billing"},
		{"remove an EMQX node that is down", func(w *world) fsm.Command {
			w.useEMQX()
			w.Write(&fsm.UpdateNodes{Cluster: "west", Upsert: []fsm.NodeChange{{Name: "w2", Address: "w2:1883", State: fsm.NodeDown}}})
			return removeNode("w2")
		}, "", ""},
	})
}

// The list of a move marks a device before the move takes it.
func TestImportedDeviceCountsUntilAMoveHasTakenIt(t *testing.T) {
	for stage, want := range map[fsm.MoveStage]string{fsm.StageListed: "sessions_unplaced 1 old", fsm.StageIdle: ""} {
		w := newWorld(t)
		w.write(w.putCluster("east", withoutCarrying))
		h := fsm.Holding{Device: fsm.Device{Key: "old", Cluster: w.place("east", "e1").Cluster, Origin: fsm.OriginAssigned}}
		h.Moved = fsm.MoveMark{By: 1, Stage: stage}
		tally := w.assessor.Begin()
		tally.AddMoved(&h, w.place("west", "w1"))
		checkAssessment(t, tally.Finish(t.Context()), "1 east>west", want)
	}
}
