package application

import (
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// The router holds retained messages back while a copy runs, so it must learn of each one.
func TestBatchWithARetainedMessageIsRoutedAsRetained(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0)
		app.publish(1, "devices/e/config", "first")
		first := w.east.link().expectMessage("first")
		app.publish(0, "devices/e/config", "second")
		app.send(&packet.Publish{Topic: []byte("devices/e/config"), Payload: []byte("third"), Retain: true})
		app.expectSilence()
		wantEqual(t, "retained routes", w.retainedRoutes.Load(), 0)
		w.east.link().acknowledge(first.ID)
		w.east.link().expectMessage("second")
		w.east.link().expectMessage("third")
		wantEqual(t, "retained routes", w.retainedRoutes.Load(), 1)
		w.west.link().expectSilence() // only a deletion goes to other brokers
	})
}

// The device may answer at once, through any broker.
func TestMessageWaitsForAnEarlierSubscription(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0)
		w.west.behave(behaviour{frozen: true})
		app.send(packet.Request{Type: mqtt.SUBSCRIBE, ID: 1, Filters: []packet.Filter{{Text: "replies"}}})
		app.publish(0, "devices/e/cmd", "question")
		w.east.link().expectSilence()
		w.west.behave(behaviour{down: true})
		w.east.link().expectMessage("question")
	})
}

func TestBroadcastSkipsANodeThatIsKnownToBeDown(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0)
		w.west.behave(behaviour{down: true})
		down := fsm.NodeChange{Name: "west", Address: "west:1883", State: fsm.NodeDown}
		w.Write(&fsm.UpdateNodes{Cluster: "west", Upsert: []fsm.NodeChange{down}})
		app.publish(1, "all", "m")
		w.east.link().acknowledge(w.east.link().expectMessage("m").ID)
		app.expectAck(mqtt.PUBACK, 1, 0)
	})
}

func TestBroadcastStaysInTheListenersClusters(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.listener.Clusters = []fsm.ClusterName{"east"}
		app := w.connect(0, 0)
		app.publish(1, "all", "m")
		w.east.link().acknowledge(w.east.link().expectMessage("m").ID)
		app.expectAck(mqtt.PUBACK, 1, 0)
		wantEqual(t, "connections to west", len(w.west.listLinks()), 0)
	})
}

func TestRefusalOutranksASilentBroker(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0)
		app.publish(1, "all", "m")
		w.east.link().acknowledge(w.east.link().expectMessage("m").ID, mqtt.CodeNotAuthorized)
		app.expectAck(mqtt.PUBACK, 1, mqtt.CodeNotAuthorized)
	})
}
