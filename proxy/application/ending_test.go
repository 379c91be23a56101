package application

import (
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func TestApplicationReconnectsAfterItsWillHasFired(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0, persistent, withWill)
		w.west.behave(behaviour{down: true})
		pass(time.Minute)
		app.expectSilence() // it still has the other broker

		w.west.behave(behaviour{})
		app.expect(0)                     // without a DISCONNECT, which clients take as final
		w.west.link().expectDisconnect(0) // the will must not fire again
		w.east.link().expectDisconnect(0)

		app = w.connect(0, 0, persistent, withWill)
		pass(time.Minute)
		app.expectSilence()
	})
}

func TestFlappingBrokerWithTheWillEndsOneConnection(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0, persistent, withWill)
		for range 20 {
			w.west.link().Close()
			pass(time.Second)
			app.expectSilence()
		}
		app.expect(0)
	})
}

func TestLossOfALegWithoutTheWillEndsNothing(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		app := w.connect(0, 0, persistent, withWill)
		w.east.link().Close()
		pass(time.Minute)
		wantEqual(t, "links", len(w.east.listLinks()), 2)
		app.expectSilence()
	})
}

func TestMoveOfTheWillEndsNothing(t *testing.T) {
	runWorld(t, func(t *testing.T, w *world) {
		w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
		north := w.addSharingCluster()
		w.Assign("n", "north")
		app := w.connect(0, 0, persistent, withWill, func(c *mqtt.Connect) { c.Will.Topic = []byte("devices/n/will") })
		old := north.link()
		w.drainNode(old.node)
		old.expectDisconnect(0)
		pass(time.Minute)
		wantEqual(t, "same node", north.link().node == old.node, false)
		wantEqual(t, "will at the new node", north.link().connect.HasWill, true)
		app.expectSilence()
	})
}
