package assess

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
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

// importMany imports 20 devices that have not connected.
func (w *world) importMany(cluster fsm.ClusterName) {
	for i := range 20 {
		w.Assign(fsm.DeviceKey(fmt.Sprint("i", i)), cluster)
	}
}

func TestImportedDevicesCountWithinACluster(t *testing.T) {
	for name, c := range map[string]struct {
		cluster fsm.ClusterName
		change  func(*world) fsm.Command
		kind    string
	}{
		"drain":       {"west", func(*world) fsm.Command { return drain("w1") }, "sessions_unplaced"},
		"third node":  {"west", func(w *world) fsm.Command { return w.putCluster("west", withNodes("w1", "w2", "w3")) }, "sessions_unplaced"},
		"second node": {"east", func(w *world) fsm.Command { return w.putCluster("east", withNodes("e1", "e2")) }, "sessions_unplaced"},
		"address": {"west", func(w *world) fsm.Command {
			return w.putCluster("west", func(s *fsm.ClusterSpec) { s.Addresses["w2"] = "other:1883" })
		}, "broker_replaced"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.importMany(c.cluster)
			found := w.assess(c.change(w)).Findings
			if len(found) != 1 || found[0].Kind != c.kind || found[0].Count < 2 || found[0].Count > 19 {
				t.Errorf("got %s, want %s for some of the devices", summarize(t, found), c.kind)
			}
		})
	}
}

func TestQueueOfAnApplicationIsNotForgotten(t *testing.T) {
	removeEast := func(w *world) fsm.Command { return &fsm.RemoveCluster{Name: "east"} }
	runChanges(t, []changeCase{
		{"its node has another name", func(w *world) fsm.Command {
			w.leaveApplication("*")
			w.write(w.putCluster("east", withNodes("E1")))
			return removeEast(w)
		}, "", "application_queue! 1 billing"},
		{"it has unsubscribed", func(w *world) fsm.Command {
			w.leaveApplication("east")
			w.editApplication(func(a *fsm.Application) { a.Filters, a.Legs[0].Leftover = nil, true })
			return removeEast(w)
		}, "", "application_queue! 1 billing"},
	})
}

func TestStandbyIsAssessedLikeAMove(t *testing.T) {
	standby := func(w *world) fsm.Command {
		return w.putCluster("west", func(s *fsm.ClusterSpec) { s.Standby = "east" })
	}
	runChanges(t, []changeCase{
		{"its channel fails", func(w *world) fsm.Command {
			w.channel = func(*fsm.Cluster) ([]string, error) { return []string{"refused"}, nil }
			return standby(w)
		}, "", "channel_fails 2 east,west"},
		{"subscriptions are unknown", func(w *world) fsm.Command {
			w.Bind("old", "west", "w1")
			return standby(w)
		}, "", "subscriptions_unknown 1 old"},
	})
}

func TestTargetWithoutMQTT5(t *testing.T) {
	for lacking, want := range map[string]string{"east": "protocol_lacking 1 a", "east west": "", "west": ""} {
		w := newWorld(t)
		w.assessor.o.LacksMQTT5 = func(_ context.Context, c *fsm.Cluster) bool { return strings.Contains(lacking, string(c.Name)) }
		checkAssessment(t, w.assess(assign("a", "east")), "1 west>east", want)
	}
}

func TestDevicesWithoutARecordFollowTheRing(t *testing.T) {
	runChanges(t, []changeCase{{"a node for a full cluster", func(w *world) fsm.Command {
		w.write(w.putCluster("west", func(s *fsm.ClusterSpec) { s.MaxDevices = 4 }))
		return w.putCluster("west", withNodes("w1", "w2", "w3"))
	}, "", "sessions_unrecorded 1 west"}})
}

func TestNewGatewaysCannotVouchForABackup(t *testing.T) {
	empty := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	found, err := New(Options{Tables: empty.Tables}).AssessRestore(t.Context(), newWorld(t).Tables.Tables, true)
	if err != nil {
		t.Fatal(err)
	}
	checkAssessment(t, found, "", "destination_unknown 4")
}
