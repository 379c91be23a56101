package carry

import (
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

// After a restore, gateways may have published at the old broker again, behind the marker.
func TestRestoreVoidsTheProof(t *testing.T) {
	w := newWorld(t, mqtt.V5, 1)
	w.tables.Write(&fsm.RaiseFeatures{Level: fsm.FeaturesFourth})
	w.shorten(&w.carrier.timing.retry)
	device, _, west := w.beginMove()
	marker := west.takeMarker()
	w.unconfirmed.Store(true)
	w.tables.RestoreItself()
	await.True(t, "a second switch", func() bool { return w.inspect(func(t *transfer) bool { return !t.retryAt.IsZero() }) })
	w.unconfirmed.Store(false)
	w.inspect(func(t *transfer) bool { t.retryAt = t.loop.Now(); return true })
	west.returnMarker(marker)
	west.expect(disconnect)
	west.close()
	west = w.resume("west")
	west.send(w.connack(true, 0), w.message(0, 0, "late"))
	device.expect(w.message(0, 0, "late"))
	w.finishDrain(west)
	w.expectOutcome("west", fsm.CarryDone)
}

// An earlier connection found the broker down, so a gateway may still keep a group message for it.
func TestBrokerThatWasDownGetsTimeForTheSwitch(t *testing.T) {
	w := newWorld(t, mqtt.V5, 1)
	w.Note(fsm.SessionChange{Owner: pump, At: w.place("east"), Connect: true, Left: w.place("west"), Outcome: fsm.CarryUnreachable}, nil)
	w.unconfirmed.Store(true)
	device, east := w.arrive("east", true)
	w.resume("west").send(w.connack(true, 0))
	device.expect(w.connack(true, 0))
	w.awaitProof("an empty queue", func(p *proof) bool { return p.caughtUp })
	east.send(w.message(0, 0, "new"))
	device.expectNothing()
}

func TestCleanStartIsAnsweredOnceTheSwitchIsWritten(t *testing.T) {
	w := newWorld(t, mqtt.V5, 1)
	w.connect.CleanStart = true
	w.shorten(&w.carrier.timing.greeting)
	w.leaderless.Store(true)
	device, _ := w.arrive("east", false)
	w.expectCleanStart("west")
	var greeted bool
	await.True(t, "the usual wait", func() bool {
		return w.inspect(func(t *transfer) bool {
			greeted = !t.greeted.IsZero()
			return greeted || t.hasPassed(2*soon, t.subscribed)
		}) || w.carrier.Running() == 0
	})
	if greeted || w.carrier.Running() == 0 {
		t.Fatal("the device may subscribe while its messages go to the old broker")
	}
	w.leaderless.Store(false)
	w.Note(fsm.SessionChange{Owner: pump, At: w.place("east"), Connect: true}, nil)
	device.expect(w.connack(false, 0))
}
