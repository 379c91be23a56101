package application

import (
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func TestCopiedRetainedMessageComesOnlyFromNewBroker(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		note := func(c fsm.SessionChange) {
			c.Owner = fsm.SessionOwner{Key: "e", ClientID: "e"}
			w.Write(&fsm.NoteSessions{Changes: []fsm.SessionChange{c}})
		}
		moveTo := func(name fsm.ClusterName) fsm.Place {
			c := w.Topology().Cluster(name)
			spec, at := c.Spec, fsm.Place{Cluster: c.ID, Node: c.Nodes[0].ID}
			spec.CarrySessions = true
			w.Write(&fsm.PutCluster{Name: name, Spec: spec})
			w.Assign("e", name)
			note(fsm.SessionChange{At: at, Connect: true})
			return at
		}
		east, west := moveTo("east"), moveTo("west")
		app := w.connect(0, 0)
		app.subscribe("devices/#", 1)
		value := packet.Publish{Topic: []byte("devices/e/config"), Payload: []byte("v"), Retain: true}
		w.east.link().send(&value)
		app.expectMessage("v") // it is the only copy so far
		outdated := packet.Publish{Topic: value.Topic, Payload: []byte("outdated"), Retain: true}
		hidden := fsm.OutdatedValues("").With(string(outdated.Topic), string(outdated.Payload))
		note(fsm.SessionChange{At: west, Left: east, Retained: fsm.RetainedFailed, Outdated: []byte(hidden)})
		w.east.link().send(&value)
		app.expectMessage("v")
		w.west.link().send(&outdated)
		app.expectSilence()
		w.west.link().send(&value)
		app.expectMessage("v")

		note(fsm.SessionChange{At: west, Left: east, Retained: fsm.RetainedUnlisted})
		w.connectDevice("e", "west", false)
		w.east.link().sendRetained("devices/e/config", "never copied")
		app.expectMessage("never copied")

		note(fsm.SessionChange{At: west, Left: east, Outcome: fsm.CarryDone, Retained: fsm.RetainedCopied})
		w.east.link().send(&value)
		app.expectSilence()
		w.west.link().send(&value)
		app.expectMessage("v")
		w.east.link().publish(0, "devices/e/config", "live")
		app.expectMessage("live")

		filters := []packet.Filter{{Text: "devices/e/#", RetainAsPublished: true}}
		app.send(packet.Request{Type: mqtt.SUBSCRIBE, ID: 2, Filters: filters})
		app.expectAck(mqtt.SUBACK, 2, 0)
		w.east.link().send(&value)
		app.expectSilence()
		pass(time.Minute) // now it can only be a live message
		w.east.link().send(&value)
		app.expectMessage("v")
	})
}

func TestRepeatedValueGetsItsRetainFlagBack(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0)
		app.subscribe("devices/e/config", 1)
		filters := []packet.Filter{{Text: "devices/e/state", RetainAsPublished: true}}
		app.send(packet.Request{Type: mqtt.SUBSCRIBE, ID: 2, Filters: filters})
		app.expectAck(mqtt.SUBACK, 2, 0)
		for _, c := range []struct {
			topic, payload string
			retain         bool
		}{
			{"devices/e/state", "value", true},
			{"devices/e/config", "value", false},
			{"devices/e/state", "a reply with the properties of the value", false},
		} {
			p := packet.Publish{Topic: []byte(c.topic), Payload: []byte("value")}
			p.MarkRetained()
			p.Payload = []byte(c.payload)
			w.east.link().send(&p)
			got := app.expectMessage(c.payload)
			wantEqual(t, "retain flag on "+c.topic, got.Retain, c.retain)
			wantEqual(t, "properties", string(got.Properties), "")
		}
	})
}

func TestApplicationSeesNoTopicsOfGateways(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0)
		app.subscribe("#", 1)
		w.east.link().publish(0, "turnout/retained/copied/1", "receipt")
		w.east.link().publish(0, "devices/turnout-retained-test/state", "test")
		w.east.link().publish(0, "turnout/other", "message")
		app.expectMessage("message")
	})
}
