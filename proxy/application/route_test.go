package application

import (
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// The router holds retained messages back while a copy runs, so it must learn of each one.
func TestRetainedMessageBehindOthersIsRoutedAsRetained(t *testing.T) {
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

func (p *peer) deleteRetained(id uint16, topic string) {
	p.send(&packet.Publish{ID: id, QoS: 1, Topic: []byte(topic), Retain: true})
}

func TestDeletionNeedsNoRoute(t *testing.T) {
	for _, topic := range []string{"devices/removed/state", "homeassistant/plug/config"} {
		runWorld(t, func(t *testing.T, w *world) {
			w.addBroker("north", behaviour{down: true})
			app := w.connect(0, 0)
			app.publish(1, topic, "refused")
			app.deleteRetained(2, topic)
			app.publish(3, topic, "refused")
			app.expectAck(mqtt.PUBACK, 1, mqtt.CodeTopicNameInvalid)
			w.east.link().acknowledge(w.east.link().expectMessage("").ID)
			app.expectSilence()
			w.west.link().acknowledge(w.west.link().expectMessage("").ID)
			app.expectAck(mqtt.PUBACK, 2, 0)
			app.expectAck(mqtt.PUBACK, 3, mqtt.CodeTopicNameInvalid)
		})
	}
}

func TestRecordsOfGatewaysAreNotDeleted(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0)
		app.deleteRetained(1, "turnout/retained/copied/1")
		app.expectAck(mqtt.PUBACK, 1, mqtt.CodeTopicNameInvalid)
		w.east.link().expectSilence()
	})
}

func TestEachTenantDeletesItsOwnValues(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		north := w.addBroker("north", behaviour{})
		rule := fsm.Rule{Name: "b", Match: fsm.RuleMatch{Listener: "b"}, Action: fsm.RuleCluster, Cluster: "west"}
		w.Write(&fsm.PutRule{Rule: rule})
		for i, facts := range []fsm.TenantFacts{{Listener: "a"}, {Listener: "b", Rule: "b"}} {
			c, tenant := w.Topology().Cluster([]fsm.ClusterName{"east", "west"}[i]), facts.Tenant(nil)
			binding := fsm.Binding{Key: "both", Cluster: c.ID, Node: c.Nodes[0].ID}
			w.Write(&fsm.Bind{Bindings: []fsm.Binding{binding}, Tenants: tenant[:], ByRule: true})
		}
		w.connect(0, 0).deleteRetained(1, "devices/both/config")
		w.east.link().acknowledge(w.east.link().expectMessage("").ID)
		north.link().expectMessage("") // the first tenant may have been there
		w.west.link().expectSilence()

		w.listener.Clusters = []fsm.ClusterName{"west"}
		app := w.connect(0, 0, func(c *mqtt.Connect) { c.ClientID = []byte("of-b") })
		app.deleteRetained(1, "devices/both/config")
		w.west.link().acknowledge(w.west.link().expectMessage("").ID)
		app.expectAck(mqtt.PUBACK, 1, 0)
		w.east.link().expectSilence()
	})
}

// Applications read the values of an absent device where it was last, so an older one must not stay there.
func TestRetainedMessageAlsoGoesToTheLastFallback(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
		w.EditSpec(func(s *fsm.ClusterSpec) { s.Standby = "east" })
		east := w.Topology().Cluster("east")
		w.Write(&fsm.NoteSessions{Changes: []fsm.SessionChange{{
			Owner: fsm.SessionOwner{Key: "w"}, At: fsm.Place{Cluster: east.ID, Node: east.Nodes[0].ID}, Connect: true, Clean: true,
		}}})
		app := w.connect(0, 0)
		app.publish(0, "devices/w/config", "command")
		app.sendRetained("devices/w/config", "value")
		w.west.link().expectMessage("command")
		w.west.link().expectMessage("value")
		w.east.link().expectMessage("value")
	})
}

func TestDeletionIsHeardOnce(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.listen("devices/#")
		app.deleteRetained(1, stateOfE)
		copies := map[*peer]packet.Publish{}
		for _, link := range []*peer{w.east.link(), w.west.link()} {
			p := link.expectMessage("")
			p.Retain = false
			copies[link] = p
		}
		wantEqual(t, "deletions", countArrivals(app, copies), 1)
	})
}
