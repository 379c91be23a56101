package application

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func TestLegsFollowTheTopology(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0, persistent)
		app.subscribe("up", 1)
		second, node := w.addNode("second", behaviour{})
		w.Write(&fsm.UpdateNodes{Cluster: "west", Upsert: []fsm.NodeChange{node}})
		north := w.addBroker("north", behaviour{})
		wantEqual(t, "subscribed", second.has("up") && north.has("up"), true)
		wantEqual(t, "missing legs", len(w.readRecord().MissingLegs(w.Topology().Cluster("north"))), 0)
		w.Write(&fsm.RemoveCluster{Name: "north"})
		north.link().expectDisconnect(0)
		wantEqual(t, "stored legs", len(w.readRecord().Legs), 3)
		app.expectSilence()
	})
}

func TestSharingNodesHaveOneLeg(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.EditSpec(func(s *fsm.ClusterSpec) { s.Sharing = fsm.SharingCluster })
		spare, node := w.addNode("second", behaviour{})
		w.Write(&fsm.UpdateNodes{Cluster: "west", Upsert: []fsm.NodeChange{node}})
		w.connect(0, 0).subscribe("up", 1)
		used := w.west
		if spare.has("up") {
			used, spare = spare, used
		}
		wantEqual(t, "connections to the other node", len(spare.listLinks()), 0)
		used.behave(behaviour{down: true})
		pass(time.Second)
		wantEqual(t, "subscribed", spare.has("up"), true)
		wantText(t, w.findLeg("west").Warning, "may be missing")
	})
}

func TestRefusedFilterIsUndone(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.west.behave(behaviour{denied: "secret"})
		app := w.connect(0, 0, persistent)
		wantText(t, app.subscribe("secret", mqtt.CodeNotAuthorized).Reason, "west")
		wantEqual(t, "subscribed at east", w.east.has("secret"), false)
		wantEqual(t, "stored filters", len(w.readRecord().Filters), 0)

		app.subscribe("up", 1)
		north := w.addBroker("north", behaviour{denied: "up"})
		wantText(t, w.findLeg("north").Problem, `refused the filter "up"`)
		wantEqual(t, "missing legs", len(w.readRecord().MissingLegs(w.Topology().Cluster("north"))), 1)
		north.behave(behaviour{})
		pass(6 * time.Second)
		wantEqual(t, "problem", w.findLeg("north").Problem, "")
	})
}

func TestFilterLimits(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		const maxFilters = fsm.MaxApplicationFilters // of a persistent session at this feature level
		app := w.connect(0, 0, persistent)
		app.subscribe("a/#/b", packet.CodeFilterInvalid)
		app.subscribe(strings.Repeat("x", maxFilterBytes+1), packet.CodeFilterInvalid)
		r := packet.Request{Type: mqtt.SUBSCRIBE, ID: 2}
		for i := range maxFilters + 1 {
			r.Filters = append(r.Filters, packet.Filter{Text: fmt.Sprint(i)})
		}
		app.send(r)
		wantEqual(t, "codes", string(app.expectAck(mqtt.SUBACK, 2, 0).Codes[maxFilters-1:]), "\x00\x97")
		app.subscribe("0", 1) // replaces one
	})
}

func TestSilentShareIsNamed(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.west.behave(behaviour{only311: true})
		app := w.connect(0, 0)
		wantText(t, app.subscribe("$share/g/up/+", 1).Reason, "west/west: the broker granted a $share")
		wantEqual(t, "problem of east", w.findLeg("east").Problem, "")
		wantEqual(t, "problem of west", w.findLeg("west").Problem, silentShare)
		w.west.link().publish(0, "up/1", "m")
		wantEqual(t, "problem after a message", w.findLeg("west").Problem, "")
		app.expectMessage("m")
		w.addBroker("north", behaviour{offers: packet.Properties{SharedSubAvailable: new(byte(0))}})
		app.subscribe("$share/g/other", packet.CodeSharedUnsupported)
	})
}

func TestSubscriptionIdentifierWithoutMQTT5(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.west.behave(behaviour{only311: true})
		app := w.connect(0, 0)
		filters := []packet.Filter{{Text: "up/#"}}
		app.send(packet.Request{Type: mqtt.SUBSCRIBE, ID: 1, SubscriptionID: 9, Filters: filters})
		app.expectAck(mqtt.SUBACK, 1, 0)
		w.west.link().publish(0, "up/1", "m")
		wantEqual(t, "properties", string(app.expectMessage("m").Properties), "\x0b\x09")
	})
}

func TestOneBrokerBehindTwoLegsIsNamed(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.connect(0, 0)
		_, node := w.addNode("alias", behaviour{})
		w.brokers.Store("alias:1883", w.west)
		w.AddCluster("alias", 1, node)
		pass(time.Minute)
		west, alias := w.findLeg("west"), w.findLeg("alias")
		wantText(t, west.Problem+alias.Problem, "--sharing")
		wantEqual(t, "the problem is a lasting one", time.Since(west.Since) > 30*time.Second, true)
		w.Write(&fsm.RemoveCluster{Name: "alias"})
		pass(10 * time.Second)
		wantEqual(t, "problem", w.findLeg("west").Problem, "")
	})
}
