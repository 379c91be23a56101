package carry

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

const config = "devices/pump/config"

// guardedWorld is a ledger whose copy is unfinished until the test ends it.
type guardedWorld struct {
	*world
	outdated fsm.OutdatedValues
	finished atomic.Bool
	noted    chan string

	writing, doubted atomic.Bool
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

func (g *guardedWorld) IsWriting(fsm.SessionOwner, fsm.Place) bool { return g.writing.Load() }

func (g *guardedWorld) DelayRetained(fsm.SessionOwner, fsm.Place, string, string) bool {
	return g.doubted.Load()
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

func TestReplacedValueDoesNotFollowItsSuccessor(t *testing.T) {
	for _, tc := range []struct {
		last            string
		doubted, hidden bool
	}{{"newer", true, true}, {"newer", false, false}, {"copied", true, false}} {
		w := newWorld(t, mqtt.V5, 1)
		g := guardValues(w)
		g.finished.Store(true)
		g.doubted.Store(tc.doubted)
		device, east, west := w.beginMove()
		east.send(w.retained(1, commands, "copied"), w.message(0, 0, "live"))
		west.send(w.message(0, 0, tc.last))
		w.finishDrain(west)
		if device.expect(w.message(0, 0, tc.last)); tc.hidden {
			east.expect(acked(mqtt.PUBACK, 1))
		} else {
			device.expect(w.retained(1, commands, "copied"))
		}
		device.expect(w.message(0, 0, "live"))
	}
}

func TestValueOfTheDeviceWaitsForTheCopy(t *testing.T) {
	w := newWorld(t, mqtt.V5, 1)
	g := guardValues(w)
	g.writing.Store(true)
	device, east, _ := w.beginMove()
	device.send(w.retained(1, config, "mine"))
	await.True(t, "the message to wait", func() bool {
		return w.inspect(func(t *transfer) bool { return len(t.layer.toTarget) > 0 })
	})
	g.writing.Store(false)
	east.expect(w.retained(1, config, "mine"))
}

func TestValuePublishedBeforeTheSwitchIsFetchedLater(t *testing.T) {
	w := newWorld(t, mqtt.V5, 1)
	w.Note(fsm.SessionChange{Owner: pump, At: w.place("east"), Connect: true}, nil) // west was not drained
	w.Note(fsm.SessionChange{Owner: pump, Left: w.place("west"), Retained: fsm.RetainedCopied}, nil)
	device, west := w.arrive("west", true)
	west.send(w.message(1, 1, "first"))
	w.resume("east").send(w.connack(true, 0))
	west.grant(1)
	device.expect(w.connack(true, 0), w.message(1, 1, "first"))
	device.send(w.retained(1, config, "mine"))
	west.expect(w.retained(1, config, "mine"))
	if s := w.tables.StoredSession(pump.Key, pump.Tenant); !w.isSessionAt("east") || s.Left[0].Retained.Complete() {
		t.Errorf("no copy will read west: %+v", s)
	}
}
