package application

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func TestBrokerIsAcknowledgedLast(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0, version311)
		w.east.link().publish(7, "up", "from east")
		east := app.expectMessage("from east")
		w.west.link().publish(7, "up", "from west")
		app.acknowledge(app.expectMessage("from west").ID)
		w.west.link().expectAck(mqtt.PUBACK, 7, 0)
		app.acknowledge(east.ID + 1) // unknown
		w.east.link().expectSilence()
		app.acknowledge(east.ID)
		w.east.link().expectAck(mqtt.PUBACK, 7, 0)
	})
}

func TestIdentifierIsTheSameOnEveryGateway(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0, persistent)
		w.west.link().publish(700, "up", "m")
		id := app.expectMessage("m").ID
		app.Close()
		w.addBroker("a-first", behaviour{})
		app = w.connect(1, 0, persistent)
		w.west.link().publish(700, "up", "m")
		wantEqual(t, "identifier", app.expectMessage("m").ID, id)
	})
}

func TestLatePubackSettlesNoOtherMessage(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0)
		w.east.link().publish(1, "up", "old")
		id := app.expectMessage("old").ID
		w.east.link().Close()
		pass(time.Second)
		w.east.link().publish(1, "up", "new")
		newer := app.expectMessage("new").ID
		app.acknowledge(id)
		w.east.link().expectSilence()
		app.acknowledge(newer)
		w.east.link().expectAck(mqtt.PUBACK, 1, 0)
	})
}

func TestReceiveMaximumIsSharedInTurn(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0, func(c *mqtt.Connect) { c.Properties = []byte{0x21, 0, 1} })
		for id := range uint16(3) {
			w.east.link().publish(id+1, "up", "east")
		}
		w.west.link().publish(1, "up", "west")
		for _, from := range []string{"east", "east", "west", "east"} {
			id := app.expectMessage(from).ID
			app.expectSilence()
			app.acknowledge(id)
		}
	})
}

func TestOversizedMessagesAreNamed(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0, func(c *mqtt.Connect) { c.Properties = []byte{0x27, 0, 0, 1, 0} })
		for size, limit := range map[int]string{300: "Maximum Packet Size", 2 << 20: "max_packet_bytes"} {
			w.east.link().publish(1, "up", strings.Repeat("x", size))
			w.east.link().expectAck(mqtt.PUBACK, 1, 0)
			wantText(t, w.findLeg("east").Warning, limit)
		}
		w.east.link().publish(2, "up", "small")
		app.expectMessage("small")
	})
}

// flood sends 200 messages of 64 KiB, and counts those that the gateway has read.
func flood(link *peer) (payload string, sent *atomic.Int64) {
	payload, sent = strings.Repeat("x", 64<<10), new(atomic.Int64)
	go func() {
		for id := range uint16(200) {
			link.publish(id+1, "up", payload)
			sent.Add(1)
		}
	}()
	return payload, sent
}

func TestApplicationStopsReading(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.sendConnect(0)
		payload, sent := flood(w.east.link())
		pass(20 * time.Second)
		if taken := int(sent.Load()) * len(payload); taken > queueBytes+4*len(payload) {
			t.Fatalf("the gateway holds %d bytes", taken)
		}
		wantText(t, w.findLeg("east").Warning, "behind")
		w.east.link().expect(0) // and no PUBACK
		wantEqual(t, "applications", len(w.gateways[0].Statuses()), 0)
	})
}

func TestApplicationCatchesUp(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0, func(c *mqtt.Connect) { c.Properties = []byte{0x21, 0, 1} })
		payload, _ := flood(w.east.link())
		pass(time.Minute)
		for id := range uint16(200) {
			app.acknowledge(app.expectMessage(payload).ID)
			w.east.link().expectAck(mqtt.PUBACK, id+1, 0)
		}
	})
}
