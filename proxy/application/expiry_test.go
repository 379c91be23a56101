package application

import (
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func makeExpiring(id uint16, topic, payload string, seconds byte) *packet.Publish {
	return &packet.Publish{
		ID: id, QoS: 1, Topic: []byte(topic), Payload: []byte(payload), Properties: []byte{0x01, 1, 0x02, 0, 0, 0, seconds},
	}
}

func TestWaitForABrokerCountsTowardsTheExpiry(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.east.behave(behaviour{offers: packet.Properties{ReceiveMaximum: new(uint16(1))}})
		w.west.behave(behaviour{down: true})
		app := w.connect(0, 0)
		app.send(makeExpiring(1, "devices/w/cmd", "never", 2))
		app.expectAck(mqtt.PUBACK, 1, packet.CodeNoSubscribers)

		app.publish(2, "devices/e/cmd", "first")
		id := w.east.link().expectMessage("first").ID
		app.send(makeExpiring(3, "devices/e/cmd", "short", 2))
		app.send(makeExpiring(4, "devices/e/cmd", "long", 60))
		pass(5 * time.Second)
		w.east.link().acknowledge(id)
		wantEqual(t, "seconds left", w.east.link().expectMessage("long").Properties[6], 55)
	})
}

func TestWaitForTheApplicationCountsTowardsTheExpiry(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0, func(c *mqtt.Connect) { c.Properties = []byte{0x21, 0, 1} })
		w.east.link().publish(1, "up", "first")
		w.east.link().send(makeExpiring(2, "up", "short", 2))
		w.east.link().send(makeExpiring(3, "up", "long", 60))
		id := app.expectMessage("first").ID
		pass(5 * time.Second)
		app.acknowledge(id)
		wantEqual(t, "seconds left", app.expectMessage("long").Properties[6], 55)
		w.east.link().expectAck(mqtt.PUBACK, 1, 0)
		w.east.link().expectAck(mqtt.PUBACK, 2, 0)
	})
}
