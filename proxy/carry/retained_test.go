package carry

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

const config = "devices/pump/config"

// guardedWorld is a ledger whose copy is unfinished until the test ends it.
type guardedWorld struct {
	*world
	outdated fsm.OutdatedValues
	finished atomic.Bool
	noted    chan string
}

func guardValues(w *world, payloads ...string) *guardedWorld {
	g := &guardedWorld{world: w, noted: make(chan string, 10)}
	for _, payload := range payloads {
		g.outdated = g.outdated.With(config, payload)
	}
	w.onLoop(func() { w.carrier.ledger = g })
	return g
}

func (g *guardedWorld) FindOutdated(fsm.SessionOwner, fsm.Place) (fsm.OutdatedValues, bool) {
	if g.finished.Load() {
		return "", false
	}
	return g.outdated, true
}

func (*guardedWorld) IsCopy(_ fsm.SessionOwner, _ fsm.Place, _, payload string) bool {
	return payload == "copy"
}

func (g *guardedWorld) NoteRetained(_ context.Context, _ fsm.SessionOwner, _ fsm.Place, topic string, payload []byte) {
	g.noted <- topic + "=" + string(payload)
}

func (w *world) retained(id uint16, topic, text string) []byte {
	m := mqtt.Publish{Topic: []byte(topic), Payload: []byte(text), QoS: 1, ID: id, Retain: true}
	return mqtt.AppendPublish(nil, w.connect.Version, m)
}

func TestOutdatedRetainedMessagesAreHidden(t *testing.T) {
	forVersions(t, 1, func(w *world) {
		long := strings.Repeat("x", 2*headBytes)
		g := guardValues(w, "old", long)
		device, west := w.arrive("west", true) // no session waits, so there is no transfer
		device.expect(w.connack(true, 0))
		west.send(w.retained(1, config, "old"), w.retained(2, config, long), w.retained(3, config, "new"))
		device.expect(w.retained(3, config, "new"))
		device.send(acked(mqtt.PUBACK, 3))
		west.expect(acked(mqtt.PUBACK, 1), acked(mqtt.PUBACK, 2), acked(mqtt.PUBACK, 3))

		for topic, payload := range map[string]string{config: "old", "devices/pump/state": ""} {
			device.send(w.retained(9, "devices/pump/plain", "1"), w.retained(10, topic, payload))
			west.expect(w.retained(9, "devices/pump/plain", "1"), w.retained(10, topic, payload))
			if got := <-g.noted; got != topic+"="+payload {
				w.Fatalf("the ledger is told of %s", got)
			}
		}

		g.finished.Store(true)
		west.send(w.retained(4, config, "old"))
		device.expect(w.retained(4, config, "old"))
		w.awaitPlainRelay()
	})
}

func TestCopyDoesNotOvertakeTheQueue(t *testing.T) {
	w := newWorld(t, mqtt.V5, 1)
	guardValues(w).finished.Store(true)
	w.Note(fsm.SessionChange{Owner: pump, At: w.place("east"), Connect: true}, nil) // west was not drained
	device, west := w.arrive("west", true)
	west.send(w.message(0, 0, "first"), w.message(0, 0, "copy"))
	east := w.resume("east")
	east.send(w.connack(true, 0), w.message(0, 0, "second"))
	west.grant(1)
	w.finishDrain(east)
	device.expect(w.connack(true, 0), w.message(0, 0, "first"), w.message(0, 0, "second"), w.message(0, 0, "copy"))
}
