package application

import (
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func TestQueuesOfAMovedDeviceAreReported(t *testing.T) {
	for _, tc := range []struct {
		name, topic    string
		after          time.Duration // between the connection and the messages
		outage, report bool          // the first broker is down while the second one sends
		stall          bool          // the process has just stood still
	}{
		{name: "queued at two brokers", topic: "devices/meter/up", report: true},
		{name: "a broker returns", topic: "devices/meter/up", after: 20 * time.Second, outage: true, report: true},
		{name: "after a stall", topic: "devices/meter/up", after: 20 * time.Second, stall: true, report: true},
		{name: "shared, to a carried device", topic: "devices/carried/inbox", report: true},
		{name: "shared, from two members", topic: "devices/meter/inbox"},
		{name: "live messages", topic: "devices/meter/up", after: 20 * time.Second},
		{name: "a topic of many devices", topic: "up"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			runWorld(t, func(t *testing.T, w *world) {
				w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
				w.Write(&fsm.PutSharedTopic{Filter: "devices/+/inbox"})
				w.carryToEast("carried")
				app := w.connect(0, 0, persistent)
				if pass(tc.after); tc.outage {
					w.west.link().Close()
					pass(0)
				}
				for _, s := range w.gateways[0].listSessions() {
					s.mu.Lock()
					if tc.stall {
						s.legs[0].link.checked = time.Now().Add(-4 * time.Second)
					}
					s.mu.Unlock()
				}
				w.east.link().publish(1, tc.topic, "newer")
				app.acknowledge(app.expectMessage("newer").ID)
				pass(time.Second)
				w.west.link().publish(1, tc.topic, "older")
				app.acknowledge(app.expectMessage("older").ID)
				pass(0)
				wantEqual(t, "recorded", w.readRecord().Reordered != 0, tc.report)
				app.Close()
				w.connect(1, 0, persistent)
				pass(time.Minute)
				wantEqual(t, "recorded after a reconnect", w.readRecord().Reordered != 0, tc.report)
				wantEqual(t, "reported", len(w.gateways[0].ListReordered()) == 1, tc.report)
				pass(mixUpMemory)
				wantEqual(t, "reported later", len(w.gateways[0].ListReordered()), 0)
			})
		})
	}
}

func TestGroupMessageIsKeptUntilItsBrokerHasIt(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		wantKept := func(name fsm.ClusterName, want bool) {
			t.Helper()
			pass(0)
			c := w.Topology().Cluster(name)
			kept := w.gateways[0].KeepsMessagesFor(fsm.Place{Cluster: c.ID, Node: c.Nodes[0].ID})
			wantEqual(t, "kept for "+string(name), kept, want)
		}
		app := w.connect(0, 0)
		app.publish(1, "all", "m")
		w.east.link().acknowledge(w.east.link().expectMessage("m").ID)
		wantKept("west", false) // it is on its way
		w.west.behave(behaviour{down: true})
		wantKept("west", true)
		wantKept("east", false)
		w.west.behave(behaviour{})
		pass(2 * time.Second)
		id := w.west.link().expectMessage("m").ID
		wantKept("west", true)
		w.west.link().acknowledge(id)
		app.expectAck(mqtt.PUBACK, 1, 0)
		wantKept("west", false)
	})
}
