package application

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// resumeBridge returns a bridge that has subscribed again while some brokers were still sending their queues.
func (w *world) resumeBridge(queued ...*broker) *peer {
	asBridge := func(c *mqtt.Connect) { c.Version, c.Bridge, c.CleanStart = mqtt.V311, true, false }
	w.listen("devices/#", asBridge).Close()
	pass(2 * time.Second)
	app := w.listen("devices/#", asBridge)
	pass(0)
	for _, s := range w.gateways[0].listSessions() {
		s.mu.Lock()
		for _, l := range s.legs {
			at, _ := w.brokers.Load(l.link.node.Address)
			l.link.pastQueue = !slices.Contains(queued, at.(*broker))
		}
		s.mu.Unlock()
	}
	return app
}

func TestPresentValueFollowsTheQueueOfAFormerBroker(t *testing.T) {
	for _, present := range []string{"new", ""} {
		runWorld(t, func(t *testing.T, w *world) {
			app := w.resumeBridge(w.west)
			w.east.link().sendRetained(stateOfE, present)
			app.expectMessage(present)
			pass(2 * maxCatchUp)
			for _, old := range []string{"queued", "stored"} {
				w.west.link().sendRetained(stateOfE, old)
				app.expectMessage(old)
			}
			wantEqual(t, "retain", app.expectMessage(present).Retain, true)
			w.west.link().sendRetained(stateOfE, present)
			app.expectMessage(present)
			app.expectSilence()
		})
	}
}

func TestValueInAQueueHidesTheStoredOneOfAFormerBroker(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.resumeBridge(w.east)
		w.east.link().sendRetained(stateOfE, "new")
		app.expectMessage("new")
		w.west.link().sendRetained(stateOfE, "old")
		app.expectSilence()
	})
}

func TestValueIsNotRepeatedAfterItsDeviceHasLeft(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.resumeBridge(w.east, w.west)
		w.east.link().sendRetained(stateOfE, "old")
		app.expectMessage("old")
		w.connectDevice("e", "west", false)
		w.west.link().sendRetained(stateOfE, "new")
		app.expectMessage("new")
		app.expectSilence()
	})
}

// Both queues have a copy of the newest message, and that of the former broker comes first.
func TestRepeatDoesNotReplaceANewerCopy(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		newest := packet.Publish{Topic: []byte(stateOfE), Payload: []byte("2"), Retain: true}
		mark{sent: time.Now()}.addTo(&newest)
		app := w.resumeBridge(w.east, w.west)
		w.east.link().sendRetained(stateOfE, "1")
		app.expectMessage("1")
		w.west.link().send(&newest)
		app.expectMessage("2")
		app.expectMessage("1")
		w.east.link().send(&newest)
		app.expectMessage("2")
	})
}

func TestValuesToRepeatAreBounded(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app, large := w.resumeBridge(w.east, w.west), strings.Repeat("x", maxDeliveredBytes/8)
		for i := range 8 {
			w.east.link().sendRetained(fmt.Sprint("devices/e/", i), large)
			app.expectMessage(large)
		}
		w.west.link().sendRetained("devices/e/7", "old")
		app.expectMessage("old")
		app.expectSilence()
	})
}
