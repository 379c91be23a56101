package application

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func TestPubacksFollowTheBrokersInOrder(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0)
		app.publish(1, "devices/e/cmd", "one")
		app.publish(2, "devices/w/cmd", "two")
		w.west.link().acknowledge(w.west.link().expectMessage("two").ID, mqtt.CodeNotAuthorized)
		app.expectSilence()
		wantEqual(t, "open routes", w.openRoutes.Load(), 1)
		w.east.link().acknowledge(w.east.link().expectMessage("one").ID, packet.CodeNoSubscribers)
		app.expectAck(mqtt.PUBACK, 1, packet.CodeNoSubscribers)
		wantText(t, app.expectAck(mqtt.PUBACK, 2, mqtt.CodeNotAuthorized).Reason, "west")
	})
}

func TestRefusedPublishes(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.west.behave(behaviour{down: true})
		w.east.behave(behaviour{offers: packet.Properties{MaximumPacketSize: new(uint32(30))}})
		app := w.connect(0, 0)
		for _, c := range []struct {
			topic, reason string
			code          byte
		}{
			{"devices/nobody/cmd", "no record", 0x90},
			{"other", "no device topic", 0x90},
			{"devices/uncertain/cmd", "not certain", 0x80},
			{"devices/w/cmd", "connection refused", 0x80},
			{"devices/e/cmd", "no PUBACK", 0x80},
			{"devices/e/" + strings.Repeat("x", 30), "at most 30 bytes", 0x83},
		} {
			app.publish(1, c.topic, "m")
			wantText(t, app.expectAck(mqtt.PUBACK, 1, c.code).Reason, c.reason)
		}
		app = w.connect(0, 0, version311)
		app.publish(0, "other", "m")
		app.expectSilence()
		wantText(t, w.gateways[0].Statuses()[0].LastRefusal, "no device topic")
		app.publish(1, "other", "m")
		app.expect(0)
	})
}

func TestUncertainDeviceHoldsUpNoOther(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0)
		for id := range uint16(100) {
			app.publish(id+1, fmt.Sprint("devices/uncertain/", id), "m")
		}
		app.publish(0, "devices/e/cmd", "m")
		wantEqual(t, "messages at east", len(w.east.link().got), 1)
		pass(12 * time.Second)
		wantEqual(t, "refusals", len(app.got), 100)
	})
}

func TestUnacknowledgedMessagesFollowTheDeviceInOrder(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0)
		app.publish(1, "devices/e/a", "1")
		w.east.link().expectMessage("1")
		w.east.behave(behaviour{down: true})
		app.publish(2, "devices/e/b", "2")
		app.publish(3, "devices/e/a", "3")
		app.expectSilence()
		w.Assign("e", "west")
		for id := range uint16(3) {
			w.west.link().acknowledge(w.west.link().expectMessage(fmt.Sprint(id + 1)).ID)
			app.expectAck(mqtt.PUBACK, id+1, 0)
		}
	})
}

func TestBroadcastReachesEachBrokerOnce(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0)
		w.west.behave(behaviour{down: true})
		app.publish(1, "all", "m")
		w.east.link().acknowledge(w.east.link().expectMessage("m").ID)
		app.expectSilence()
		w.west.behave(behaviour{})
		pass(2 * time.Second)
		w.west.link().acknowledge(w.west.link().expectMessage("m").ID, packet.CodeNoSubscribers)
		app.expectAck(mqtt.PUBACK, 1, 0)
		w.east.link().expectSilence()
	})
}

func TestMessageThatClosesTheLinkIsGivenUp(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0)
		app.publish(1, "devices/e/cmd", "poison")
		for range maxSends {
			w.east.link().expectMessage("poison")
			w.east.link().Close()
			pass(2 * time.Second)
		}
		w.east.link().expectSilence()
		app.expectAck(mqtt.PUBACK, 1, 0x80)
	})
}

func TestBrokersWindowIsKept(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.east.behave(behaviour{offers: packet.Properties{ReceiveMaximum: new(uint16(1))}})
		w.Assign("e2", "east")
		app := w.connect(0, 0)
		app.publish(1, "devices/e/cmd", "m")
		app.publish(2, "devices/e2/cmd", "m")
		id := w.east.link().expectMessage("m").ID
		w.east.link().expectSilence()
		w.east.link().acknowledge(id)
		w.east.link().expectMessage("m")
	})
}

func TestPublisherIsSlowedDown(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0)
		var sent atomic.Int64
		go func() {
			for range 2 * maxOpenPublishes {
				app.publish(0, "devices/uncertain/cmd", "m")
				sent.Add(1)
			}
		}()
		pass(time.Second)
		wantEqual(t, "messages in the gateway", sent.Load(), maxOpenPublishes+1)
	})
}

func TestQoS2Of311(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0, version311)
		m := &packet.Publish{ID: 5, QoS: 2, Topic: []byte("devices/e/cmd"), Payload: []byte("m")}
		app.send(m)
		app.send(m)
		app.expectSilence()
		got := w.east.link().expectMessage("m")
		wantEqual(t, "QoS", got.QoS, 1)
		w.east.link().acknowledge(got.ID)
		app.expectAck(mqtt.PUBREC, 5, 0)
		app.expectAck(mqtt.PUBREC, 5, 0)
		app.send(packet.Ack{Type: mqtt.PUBREL, ID: 5})
		app.expectAck(mqtt.PUBCOMP, 5, 0)
		w.east.link().expectSilence()
	})
}

func TestMessageBeforeDisconnectArrives(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0)
		m := packet.Publish{Topic: []byte("devices/e/cmd"), Payload: []byte("m")}
		_, _ = app.Write(append(m.Append(nil, mqtt.V5), 0xE0, 0))
		app.Close()
		w.east.link().expectMessage("m")
		w.east.link().expectDisconnect(0)
	})
}

func TestRetainedMessageIsDeletedEverywhere(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.connect(0, 0).send(&packet.Publish{Topic: []byte("devices/e/config"), Retain: true})
		wantEqual(t, "retain", w.east.link().expectMessage("").Retain, true)
		wantEqual(t, "retain", w.west.link().expectMessage("").Retain, true)
	})
}

func TestRetainedMessageOfAnotherTenantStays(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		rule := fsm.Rule{Name: "b", Match: fsm.RuleMatch{Listener: "b"}, Action: fsm.RuleCluster, Cluster: "west"}
		w.Write(&fsm.PutRule{Rule: rule})
		bind := func(name fsm.ClusterName, facts fsm.TenantFacts) {
			c, tenant := w.Topology().Cluster(name), facts.Tenant(nil)
			binding := fsm.Binding{Key: "both", Cluster: c.ID, Node: c.Nodes[0].ID}
			w.Write(&fsm.Bind{Bindings: []fsm.Binding{binding}, Tenants: tenant[:], ByRule: true})
		}
		bind("east", fsm.TenantFacts{Listener: "a"})
		bind("west", fsm.TenantFacts{Listener: "b", Rule: "b"})
		app := w.connect(0, 0)
		app.send(&packet.Publish{Topic: []byte("devices/both/config"), Retain: true})
		w.east.link().expectMessage("")
		app.publish(1, "devices/w/cmd", "the first at west")
		w.west.link().expectMessage("the first at west")
	})
}

func TestQoS2DespiteMaximumQoS(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0)
		for _, code := range []byte{mqtt.CodeNotAuthorized, 0} { // a refusal frees the identifier without a PUBREL
			app.send(&packet.Publish{ID: 5, QoS: 2, Topic: []byte("devices/e/cmd")})
			w.east.link().acknowledge(w.east.link().expectMessage("").ID, code)
			app.expectAck(mqtt.PUBREC, 5, code)
		}
	})
}

func TestLongOutageIsRefusedAtOnce(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0)
		w.west.behave(behaviour{down: true})
		pass(time.Minute)
		app.publish(1, "devices/w/cmd", "m")
		pass(0)
		wantEqual(t, "answers", len(app.got), 1)
		app.expectAck(mqtt.PUBACK, 1, 0x80)
	})
}
