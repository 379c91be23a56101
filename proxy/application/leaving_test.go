package application

import (
	"slices"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func (w *world) drainNode(name fsm.NodeName) {
	w.Write(&fsm.SetNode{Cluster: "north", Node: name, Draining: true})
}

func TestSessionLeavesADrainingNode(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
		north := w.addSharingCluster()
		w.Assign("n", "north")
		app := w.connect(0, 0, persistent)
		old := north.link()
		sendNumbers(old, 1, 1)
		first := app.expectMessage("1")
		app.publish(1, "devices/n/down", "a")
		command := old.expectMessage("a")

		w.drainNode(old.node)
		pass(1500 * time.Millisecond)
		sendNumbers(old, 2, 3)
		app.publish(2, "devices/n/other", "b")
		app.acknowledge(first.ID)
		old.expectAck(mqtt.PUBACK, 1, 0)
		old.expectSilence() // the broker still owes a PUBACK
		old.acknowledge(command.ID)
		app.expectAck(mqtt.PUBACK, 1, 0)
		old.expectDisconnect(0)

		next := north.link()
		wantEqual(t, "same node", next.node == old.node, false)
		wantEqual(t, "clean start", next.connect.CleanStart, false)
		wantEqual(t, "stored node", w.readRecord().Leg(w.findLeg("north").Leg).At, w.FindNode("north", next.node).ID)
		next.acknowledge(next.expectMessage("b").ID)
		app.expectAck(mqtt.PUBACK, 2, 0)
		sendNumbers(next, 2, 4)
		takeNumbers(app, 2, 4) // each once
		app.expectSilence()

		w.connect(1, 0, persistent)
		wantEqual(t, "node of a new connection", north.link().node, next.node)
		links := len(north.listLinks())
		w.drainNode(next.node)
		pass(time.Minute)
		wantEqual(t, "connections when no node is left", len(north.listLinks()), links)
	})
}

func TestHeldBackMessagesOutliveALostSession(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		north := w.addSharingCluster()
		app := w.connect(0, 0, persistent)
		old := north.link()
		for _, name := range []string{"n1", "n2"} {
			if name != string(old.node) {
				w.addNode(name, behaviour{}) // it shares nothing after all
			}
		}
		sendNumbers(old, 1, 1)
		app.expectMessage("1") // and no PUBACK comes
		w.drainNode(old.node)
		pass(1500 * time.Millisecond)
		sendNumbers(old, 2, 3)
		old.expectDisconnect(0)
		takeNumbers(app, 2, 3)
	})
}

func TestSessionReturnsIfNoOtherNodeAccepts(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		north := w.addSharingCluster()
		w.connect(0, 0, persistent)
		at := north.link().node
		other, _ := w.addNode(map[fsm.NodeName]string{"n1": "n2", "n2": "n1"}[at], behaviour{down: true})
		w.drainNode(at)
		pass(moveRetry - time.Second)
		wantEqual(t, "connections to the draining node", len(north.listLinks()), 2)
		wantEqual(t, "connected", w.findLeg("north").Connected, true)
		other.behave(behaviour{})
		pass(5 * time.Second)
		wantEqual(t, "connections to the other node", len(other.listLinks()), 1)
	})
}

func TestCleanSessionStaysAtADrainingNode(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		north := w.addSharingCluster()
		w.connect(0, 0)
		w.drainNode(north.link().node)
		pass(time.Minute)
		wantEqual(t, "connections", len(north.listLinks()), 1)
	})
}

func TestRemovedBrokerIsHeardToTheEnd(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		const window = 20
		south := w.addBroker("south", behaviour{})
		app := w.connect(0, 0, persistent)
		link := south.link()
		sendNumbers(link, 1, window)
		w.Write(&fsm.RemoveCluster{Name: "south"})
		for n := 1; n <= 100; n++ { // longer than any fixed wait
			pass(time.Second)
			takeNumbers(app, n, n)
			link.expectAck(mqtt.PUBACK, uint16(n), 0)
			sendNumbers(link, n+window, n+window)
		}
		w.devicesStay.Store(true)
		takeNumbers(app, 101, 100+window)
		for n := 101; n <= 100+window; n++ {
			link.expectAck(mqtt.PUBACK, uint16(n), 0)
		}
		pass(time.Hour)

		// A new broker gets other packet identifiers, so neither waits for the other.
		north := w.addBroker("north", behaviour{})
		sendNumbers(link, 1, 1)
		late := app.expectMessage("1")
		sendNumbers(north.link(), 1, 1)
		takeNumbers(app, 1, 1)
		app.acknowledge(late.ID)
		link.expectAck(mqtt.PUBACK, 1, 0)
		wantEqual(t, "name in the status", w.findLeg("").Name, "south/south")

		w.devicesStay.Store(false)
		link.expectDisconnect(0)
		pass(time.Minute)
		wantEqual(t, "connections", len(south.listLinks()), 1)
		wantEqual(t, "legs in the record", len(w.readRecord().Legs), 3)
	})
}

func TestRemovedBrokerThatFreezesIsNotCalledEmpty(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		south := w.addBroker("south", behaviour{})
		app := w.connect(0, 0, persistent)
		south.behave(behaviour{frozen: true})
		w.Write(&fsm.RemoveCluster{Name: "south"})
		pass((quietChecks + 3) * time.Second)
		sendNumbers(south.link(), 1, 1)
		takeNumbers(app, 1, 1)

		south.link().Close()
		south.behave(behaviour{})
		pass(time.Minute)
		wantEqual(t, "connections to a broker that the tables do not list", len(south.listLinks()), 1)
	})
}

func TestRemovedBrokerWithOtherPublishersIsLeft(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		south := w.addBroker("south", behaviour{})
		app := w.connect(0, 0)
		w.Write(&fsm.RemoveCluster{Name: "south"})
		pass(500 * time.Millisecond) // between two checks
		n := 1
		for ; n < 2*calmChecks && len(w.gateways[0].Statuses()[0].Legs) == 3; n++ {
			sendNumbers(south.link(), n, n)
			takeNumbers(app, n, n)
			pass(time.Second)
		}
		wantEqual(t, "messages", n-1, calmChecks)
	})
}

func TestRenamedNodePublishesNoWill(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.connect(0, 0, persistent, withWill)
		old := w.west.link()
		w.addNode("west", behaviour{}) // otherwise the takeover and the DISCONNECT would race
		renamed := fsm.NodeChange{Name: "new", Address: "west:1883", State: fsm.NodeUp}
		w.Write(&fsm.UpdateNodes{Cluster: "west", Remove: []fsm.NodeName{"west"}, Upsert: []fsm.NodeChange{renamed}})
		w.devicesStay.Store(true)
		old.expectDisconnect(0)
	})
}

func TestRemovalUnsubscribesThroughTheLinks(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		const filter = "$share/g/devices/+/up"
		app := w.connect(0, 0, persistent)
		app.subscribe(filter, 1)
		id, east := w.readRecord().ID, w.findLeg("east").Leg
		w.gateways[0].Disconnect(id)
		app.expectDisconnect(mqtt.CodeAdministrativeAction)
		wantEqual(t, "subscribed while the record exists", w.east.has(filter), true)

		app = w.connect(0, 0, persistent)
		w.east.link().send(&packet.Publish{ID: 1, QoS: 1, Topic: []byte("devices/e/up"), Payload: []byte("queued")})
		app.expectMessage("queued")
		w.west.behave(behaviour{frozen: true})
		w.Write(&fsm.RemoveApplication{ID: id})
		w.gateways[0].Disconnect(id)
		legs := w.gateways[0].TakeUnsubscribed(t.Context(), id)
		wantEqual(t, "only east has confirmed", slices.Equal(legs, []fsm.Leg{east}), true)
		wantEqual(t, "subscribed", w.east.has(filter), false)
		w.east.link().expect(0) // and no PUBACK
	})
}
