package assess

import (
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
)

func TestCheckStop(t *testing.T) {
	emptyW1 := func(w *world) {
		w.Write(drain("w1"))
		for _, key := range []fsm.DeviceKey{"a", "b", "c"} {
			w.carry(key, "west", "w2", fsm.CarryDone)
		}
	}
	share := func(w *world) {
		w.write(w.putCluster("west", func(s *fsm.ClusterSpec) { s.Sharing = fsm.SharingCluster }))
		w.Write(drain("w1"))
		for _, key := range []fsm.DeviceKey{"a", "b", "c"} {
			w.Bind(key, "west", "w2")
		}
	}
	leaveAt := func(w *world, node fsm.NodeName) {
		w.leaveApplication("west")
		w.editApplication(func(a *fsm.Application) { a.Legs[0].At = w.FindNode("west", node).ID })
	}
	for _, c := range []struct {
		name    string
		node    fsm.NodeName // of west; empty for the whole cluster
		prepare func(*world)
		want    string
	}{
		{"in service", "w1", func(w *world) { w.wake("west", "w1", "a") },
			"devices_connected 1; sessions_waiting 3 a,b,c; devices_expected 1 west"},
		{"drained, with sleeping devices", "w1", func(w *world) { w.Write(drain("w1")) }, "sessions_waiting 3 a,b,c"},
		{"drained without carrying", "w2", func(w *world) {
			w.write(w.putCluster("west", withoutCarrying))
			w.Bind("old", "west", "w2")
			w.Write(drain("w2"))
		}, "sessions_waiting 1 d; sessions_unrecorded 1 old"},
		{"emptied", "w1", func(w *world) { emptyW1(w); w.connectApplication("*") }, ""},
		{"a clean device has not moved", "w1", func(w *world) { w.visit("x", "west", "w1"); emptyW1(w) }, "retained_waiting 1 x"},
		{"retained messages were not copied", "w1", func(w *world) {
			emptyW1(w)
			w.note("a", fsm.SessionChange{Left: w.place("west", "w1"), Retained: fsm.RetainedCopied})
			w.note("b", fsm.SessionChange{Left: w.place("west", "w1"), Retained: fsm.RetainedUnlisted})
		}, "retained_waiting 1 b"},
		{"a carry has not ended", "w2", func(w *world) {
			w.Write(drain("w2"))
			w.carry("d", "west", "w1", fsm.CarryNotEmpty)
		}, "sessions_waiting 1 d"},
		{"a pin", "w1", func(w *world) { emptyW1(w); w.pin("a", "w1", true) }, "pins_hold 1 a"},
		{"an absent application", "w1", func(w *world) { emptyW1(w); w.leaveApplication("*") }, "application_queue 1 billing"},
		{"an application is behind", "w1", func(w *world) {
			emptyW1(w)
			w.connectApplication("*").Behind = []string{"west/w1"}
		}, "application_queue 1 billing"},
		{"an application has not acknowledged", "w1", func(w *world) {
			emptyW1(w)
			w.connectApplication("*").Unacknowledged = []string{"west/w1"}
		}, "application_queue 1 billing"},
		{"an imported device", "w1", func(w *world) { emptyW1(w); w.Assign("x", "west") }, "sessions_unplaced 1 x"},
		{"a renamed node", "W2", func(w *world) {
			w.write(w.putCluster("west", withNodes("w1", "W2")))
			w.Write(drain("W2"))
		}, "sessions_unplaced 1 d"},
		{"a full cluster", "w1", func(w *world) {
			emptyW1(w)
			w.write(w.putCluster("west", func(s *fsm.ClusterSpec) { s.MaxDevices = 4 }))
		}, "sessions_unrecorded 1 west"},
		{"shared, pinned elsewhere in its sleep", "w1", func(w *world) {
			w.visit("x", "west", "w1", "x")
			share(w)
			w.pin("x", "w2", false)
		}, "sessions_waiting 1 x"},
		{"shared without carrying, fallen back", "w1", func(w *world) {
			share(w)
			w.write(w.putCluster("west", withoutCarrying))
			w.visit("x", "west", "w2", "x")
			w.note("x", fsm.SessionChange{At: w.place("west", "w1"), Connect: true})
		}, "sessions_waiting 1 x"},
		{"shared, fallen back", "w1", func(w *world) {
			share(w)
			w.note("d", fsm.SessionChange{At: w.place("west", "w1"), Connect: true})
		}, "sessions_waiting 1 d"},
		{"a silent gateway", "w1", func(w *world) { emptyW1(w); w.silent = []string{"id-001"} },
			"gateways_silent 1 gw-1; gateways_silent 1 gw-1"},
		{"another cluster names the broker", "w1", func(w *world) {
			emptyW1(w)
			w.write(w.putCluster("alias", withNodes("W1")))
			w.Assign("x", "alias")
			w.visit("x", "alias", "W1", "devices/x/cmd")
		}, "sessions_waiting 1 x"},
		{"shared, emptied", "w1", func(w *world) { share(w); w.connectApplication("*").Nodes = []string{"west/w2"} }, ""},
		{"shared, with a sleeping device", "w2", func(w *world) { share(w); w.Write(drain("w2")) },
			"sessions_waiting 4 a,b,c,d; devices_expected 1 west"},
		{"shared, with an application", "w1", func(w *world) { share(w); w.connectApplication("*").Nodes = []string{"west/w1"} },
			"application_session 1 billing"},
		{"shared, with an absent application", "w1", func(w *world) { share(w); leaveAt(w, "w1") }, "application_queue 1 billing"},
		{"shared, with an absent application elsewhere", "w1", func(w *world) { share(w); leaveAt(w, "w2") }, ""},
		{"a cluster in service", "", func(*world) {}, "sessions_waiting 4 a,b,c,d; devices_expected 4 a,b,c,d; devices_expected 1 west"},
		{"a cluster after a move", "", (*world).vacateWest, "sessions_waiting 4 a,b,c,d"},
		{"a cluster after the carries", "", (*world).carryAllEast, ""},
		{"a standby", "", func(w *world) {
			w.carryAllEast()
			w.write(w.putCluster("east", func(s *fsm.ClusterSpec) { s.Standby = "west" }))
		}, "devices_expected 1 west"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t)
			c.prepare(w)
			west := w.Topology().Cluster("west")
			node, _ := west.NodeByName(c.node)
			check, err := w.assessor.CheckStop(t.Context(), west.ID, node.ID)
			if got := summarize(t, check.Findings); err != nil || got != c.want || check.Safe != (c.want == "") {
				t.Errorf("safe %v, %v; findings %q, want %q", check.Safe, err, got, c.want)
			}
		})
	}
}
