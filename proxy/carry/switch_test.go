package carry

import (
	"sync"
	"testing"
	"time"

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

func TestDeviceIsArrivingUntilTheTargetHasItsSubscriptions(t *testing.T) {
	for _, breaks := range []bool{false, true} {
		w := newWorld(t, mqtt.V5, 1)
		_, east := w.arrive("east", false)
		if !w.carrier.IsArriving(pump, w.place("east")) {
			t.Fatal("a restore would switch the session before the old broker has answered")
		}
		if w.resume("west").send(w.connack(true, 0)); breaks {
			east.close()
		} else {
			east.grant(1)
		}
		await.True(t, "the end of the arrival", func() bool { return !w.carrier.IsArriving(pump, w.place("east")) })
	}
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

// West is back before the gateway that keeps a group message for it has noticed. The device moves on in between.
func TestKeptGroupMessageComesFirstAfterAnotherMove(t *testing.T) {
	w := newWorld(t, mqtt.V5, 1)
	w.kept.Store(true)
	w.shorten(&w.carrier.timing.retry)
	device, east := w.arrive("east", false)
	w.resume("west").close()
	east.grant(1)
	device.expect(w.connack(true, 0))
	west := w.resume("west")
	west.send(w.connack(true, 0))
	w.awaitProof("a failed switch", func(p *proof) bool { return p.source.state == draining && p.source.t.kept })
	device.close()
	west.expect(disconnect)
	west.close()
	await.True(t, "the end of the transfer", func() bool { return w.carrier.Running() == 0 })

	w.undecided.Store(true)
	device, north := w.arrive("north", false)
	west, east = w.resume("west"), w.resume("east")
	west.send(w.connack(true, 0))
	east.send(w.connack(true, 0))
	north.grant(1)
	device.expect(w.connack(true, 0))
	w.awaitProof("an empty queue", func(p *proof) bool { return p.caughtUp })
	east.send(w.message(0, 0, "second"))
	await.True(t, "the message of east", func() bool {
		return w.inspect(func(t *transfer) bool { return !t.holder.proof.lastMessage.Before(t.greeted) })
	})
	device.expectNothing()
	west.send(w.message(0, 0, "first"))
	device.expect(w.message(0, 0, "first"))
}

// The outcome tells the next connection whether newer messages must wait for the switch.
func TestBrokerCountsAsUnreachableWhileMessagesMayBeKept(t *testing.T) {
	for name, c := range map[string]struct {
		before, want    fsm.CarryOutcome
		kept, undecided bool
	}{
		"only a gateway misses the broker": {before: fsm.CarryStarted, kept: true, want: fsm.CarryUnreachable},
		"no answer after an outage":        {before: fsm.CarryUnreachable, undecided: true, want: fsm.CarryUnreachable},
		"no answer without an outage":      {before: fsm.CarryStarted, undecided: true, want: fsm.CarryInterrupted},
		"a gateway is silent":              {before: fsm.CarryUnreachable, want: fsm.CarryInterrupted},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, mqtt.V5, 1)
			w.Note(fsm.SessionChange{Owner: pump, At: w.place("east"), Connect: true, Left: w.place("west"), Outcome: c.before}, nil)
			w.unconfirmed.Store(true)
			w.kept.Store(c.kept)
			w.undecided.Store(c.undecided)
			device, _ := w.arrive("east", true)
			west := w.resume("west")
			west.send(w.connack(true, 0), w.message(1, 1, "unacknowledged"))
			device.expect(w.connack(true, 0), w.message(1, 1, "unacknowledged"))
			w.awaitProof("the answer", func(p *proof) bool { return c.undecided || !p.source.t.switchFailed.IsZero() })
			device.close()
			west.expect(disconnect)
			west.close()
			w.expectOutcome("west", c.want)
		})
	}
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

// EMQX resends a message that it has sent to the gateway, even after its expiry. The outcome still follows the answer.
func TestSourceDoesNotWaitLongForTheSwitchWithoutTheDevice(t *testing.T) {
	for name, c := range map[string]struct {
		before, want    fsm.CarryOutcome
		kept, undecided bool
	}{
		"a gateway is silent":       {before: fsm.CarryStarted, want: fsm.CarryUnconfirmed},
		"it is after an outage":     {before: fsm.CarryUnreachable, want: fsm.CarryUnconfirmed},
		"a gateway keeps a message": {before: fsm.CarryStarted, kept: true, want: fsm.CarryUnreachable},
		"no answer comes":           {before: fsm.CarryStarted, undecided: true, want: fsm.CarryUnconfirmed},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, mqtt.V5, 1)
			w.Note(fsm.SessionChange{Owner: pump, At: w.place("east"), Connect: true, Left: w.place("west"), Outcome: c.before}, nil)
			w.unconfirmed.Store(true)
			w.kept.Store(c.kept)
			w.undecided.Store(c.undecided)
			w.slowSwitch.Lock()
			answer := sync.OnceFunc(w.slowSwitch.Unlock)
			defer answer()
			device, east := w.arrive("east", true)
			west := w.resume("west")
			west.send(w.connack(true, 0))
			device.expect(w.connack(true, 0))
			var old *source
			w.inspect(func(t *transfer) bool { old = t.sources[0]; return true })
			stateWith := func(linger time.Duration) (state sourceState) {
				w.onLoop(func() { w.carrier.timing.linger = linger; old.t.advance(); state = old.state })
				return state
			}
			if stateWith(0) != draining || stateWith(never) != draining {
				t.Fatal("the source leaves a connected device")
			}
			device.send(disconnect)
			east.expect(disconnect)
			if stateWith(never) != draining {
				t.Fatal("a short connection cannot end the carry")
			}
			if stateWith(0) == draining {
				t.Fatal("the old session stays connected")
			}
			west.expect(disconnect)
			west.close()
			await.True(t, "the end of the link", func() bool { return stateWith(0) == closed })
			if answer(); c.undecided {
				w.shorten(&w.carrier.timing.outage)
			}
			w.expectOutcome("west", c.want)
		})
	}
}

// Gateways still publish at the holder, so it does not get the longer wait.
func TestHolderIsReleasedSoonAfterTheDevice(t *testing.T) {
	w := newWorld(t, mqtt.V5, 1)
	w.undecided.Store(true)
	device, east, west := w.beginMove()
	device.send(disconnect)
	east.expect(disconnect)
	w.shorten(&w.carrier.timing.greeting)
	west.expect(disconnect)
}

// The gateway that carries a shared topic is frozen, so the first message crosses from east to west late.
func TestLateSharedMessageComesBeforeNewerOnes(t *testing.T) {
	for filter, waits := range map[string]bool{commands: true, "others/#": false} {
		w := newWorld(t, mqtt.V5, 1)
		w.tables.Write(&fsm.PutSharedTopic{Filter: filter})
		w.onLoop(func() { w.carrier.timing.outage = 3 * never })
		w.unconfirmed.Store(true)
		device, east, west := w.beginMove()
		await.True(t, "the end of the usual wait", func() bool {
			return w.inspect(func(t *transfer) bool {
				if !t.switchFailed.IsZero() {
					t.announced = t.announced.Add(-never)
				}
				return !t.switchFailed.IsZero()
			})
		})
		w.awaitProof("an empty queue", func(p *proof) bool { return p.caughtUp })
		east.send(w.message(0, 0, "second"))
		if waits {
			device.expectNothing()
			west.send(w.message(0, 0, "first"))
			device.expect(w.message(0, 0, "first"))
			w.shorten(&w.carrier.timing.outage)
		}
		device.expect(w.message(0, 0, "second"))
	}
}

func TestNextConnectionWaitsForSharedMessagesToo(t *testing.T) {
	for _, crossed := range []bool{false, true} {
		w := newWorld(t, mqtt.V5, 1)
		w.tables.Write(&fsm.PutSharedTopic{Filter: commands})
		w.Note(fsm.SessionChange{Owner: pump, At: w.place("east"), Connect: true, Crossed: crossed}, nil)
		w.unconfirmed.Store(true)
		device, east := w.arrive("east", true)
		w.resume("west").send(w.connack(true, 0))
		device.expect(w.connack(true, 0))
		await.True(t, "an empty queue", func() bool {
			return w.inspect(func(t *transfer) bool { return t.sources[0].proof.caughtUp })
		})
		if east.send(w.message(0, 0, "new")); !crossed {
			device.expectNothing()
			device.expectNothing() // the first answer may have overtaken the message
			w.shorten(&w.carrier.timing.outage)
		}
		device.expect(w.message(0, 0, "new"))
	}
}
