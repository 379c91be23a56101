package application

import (
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func TestUndeliverableMessageStopsNoOther(t *testing.T) {
	for name, c := range map[string]struct {
		topic, payload string
		dup            bool
		gateway        int
	}{
		"resent through another gateway": {"other", "bad", true, 1},
		"resent without DUP":             {"other", "bad", false, 0},
		"too large":                      {"devices/e/cmd", strings.Repeat("x", 2<<20), true, 0},
	} {
		t.Run(name, func(t *testing.T) {
			runWorld(t, func(t *testing.T, w *world) {
				bad := &packet.Publish{ID: 1, QoS: 1, Topic: []byte(c.topic), Payload: []byte(c.payload)}
				app := w.connect(0, 0, version311)
				app.send(bad)
				app.expect(0)
				pass(2 * time.Second)
				app, bad.Dup = w.connect(c.gateway, 0, version311), c.dup
				app.send(bad)
				app.publish(2, "devices/e/cmd", "good")
				w.east.link().acknowledge(w.east.link().expectMessage("good").ID)
				app.expectAck(mqtt.PUBACK, 1, 0)
				app.expectAck(mqtt.PUBACK, 2, 0)
				wantText(t, w.gateways[c.gateway].Statuses()[0].LastRefusal, c.topic)
			})
		})
	}
}

func TestMessagesBehindARefusedOneAreAcknowledged(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0, version311)
		app.publish(1, "devices/w/cmd", "forbidden")
		app.publish(2, "devices/e/cmd", "good")
		w.east.link().acknowledge(w.east.link().expectMessage("good").ID)
		w.west.link().acknowledge(w.west.link().expectMessage("forbidden").ID, mqtt.CodeNotAuthorized)
		app.expectAck(mqtt.PUBACK, 2, 0)
		app.expect(0)
	})
}

func TestMessageForABrokerThatIsDownIsNeverDropped(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.west.behave(behaviour{down: true})
		for range 2 {
			app := w.connect(0, 0, version311)
			app.send(&packet.Publish{ID: 1, QoS: 1, Dup: true, Topic: []byte("devices/w/cmd")})
			app.expect(0)
		}
	})
}

func TestOnlyTheMessageThatClosesTheLinkIsDropped(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.Assign("e2", "east")
		app := w.connect(0, 0, version311)
		app.send(&packet.Publish{ID: 1, QoS: 1, Dup: true, Topic: []byte("devices/e/cmd"), Payload: []byte("poison")})
		app.send(&packet.Publish{ID: 2, QoS: 1, Dup: true, Topic: []byte("devices/e2/cmd"), Payload: []byte("good")})
		taken := 0
		for range 2 * maxSends { // the broker takes nothing that arrives together with the poison
			pass(time.Second)
			link := w.east.link()
			var good []uint16
			poisoned := false
			for len(link.got) > 0 {
				r := <-link.got
				m, _ := packet.ParsePublish(r.Header, r.body, link.version)
				if poisoned = poisoned || string(m.Payload) == "poison"; !poisoned {
					good = append(good, m.ID)
				}
			}
			if poisoned {
				link.Close()
			} else if len(good) > 0 {
				taken++
				link.acknowledge(good[0])
			}
		}
		wantEqual(t, "good messages that the broker took", taken, 1)
		app.expectAck(mqtt.PUBACK, 1, 0)
		app.expectAck(mqtt.PUBACK, 2, 0)
	})
}

func TestBridge(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		const state = "$SYS/broker/connection/app/state"
		app := w.connect(0, 0, version311, persistent, func(c *mqtt.Connect) {
			c.Bridge, c.HasWill, c.Will = true, true, mqtt.Will{Topic: []byte(state), Payload: []byte("0"), Retain: true}
		})
		holder := w.east.link()
		if !holder.connect.HasWill {
			holder = w.west.link()
		}
		app.publish(1, state, "1")
		holder.acknowledge(holder.expectMessage("1").ID)
		app.expectAck(mqtt.PUBACK, 1, 0)
		app.publish(2, "other", "m")
		app.expectAck(mqtt.PUBACK, 2, 0)
		wantText(t, w.gateways[0].Statuses()[0].LastRefusal, "other")
		app.subscribe("devices/#", 1)
		f := w.readRecord().Filters[0]
		wantEqual(t, "No Local and Retain As Published", f.NoLocal && f.RetainAsPublished, true)
	})
}

func TestMalformedMessageIsReported(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0, version311)
		app.publish(0, "devices/+/cmd", "m")
		app.expect(0)
		wantText(t, w.gateways[0].ListFailures()[0].Detail, "wildcard")
	})
}
