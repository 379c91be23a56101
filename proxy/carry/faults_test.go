package carry

import (
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/test/harness/await"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

func TestOldBrokerIsDown(t *testing.T) {
	forVersions(t, 1, func(w *world) {
		w.tables.Write(&fsm.UpdateNodes{Cluster: "west", Upsert: []fsm.NodeChange{tables.Up("n", "127.0.0.1:1")}})
		w.shorten(&w.carrier.timing.outage)
		device, east := w.arrive("east", false)
		east.grant(1)
		east.send(w.message(1, 1, "new"))
		device.expect(w.connack(true, 0), w.message(1, 1, "new"))
		w.carrier.Hurry()
		w.expectOutcome("west", fsm.CarryUnreachable)
		w.awaitPlainRelay()
	})
}

func TestOldBrokerIsSlow(t *testing.T) {
	forVersions(t, 1, func(w *world) {
		w.shorten(&w.carrier.timing.login)
		device, east := w.arrive("east", false)
		east.grant(1)
		w.resume("west")
		device.expect(w.connack(true, 0))
		east.send(w.message(1, 1, "new"))
		w.shorten(&w.carrier.timing.greeting)
		device.expectNothing()
		w.shorten(&w.carrier.timing.outage)
		device.expect(w.message(1, 1, "new"))
		w.shorten(&w.carrier.timing.giveUp)
		w.shorten(&w.carrier.timing.lifetime)
		w.expectOutcome("west", fsm.CarryUnreachable)
	})
}

func TestBrokerThatHasBeenSilentHoldsNothingBack(t *testing.T) {
	w := newWorld(t, mqtt.V311, 1)
	w.Note(fsm.SessionChange{Owner: pump, At: w.place("east"), Connect: true}, nil)
	w.carrier.places.noteFailure(w.place("west"), time.Now().Add(-never))
	w.shorten(&w.carrier.timing.greeting)
	device, east := w.arrive("east", true)
	east.send(w.message(1, 1, "new"))
	device.expect(w.connack(true, 0), w.message(1, 1, "new"))
}

func TestOldBrokerReturns(t *testing.T) {
	forVersions(t, 1, func(w *world) {
		w.shorten(&w.carrier.timing.retry)
		device, east := w.arrive("east", false)
		w.resume("west").close()
		east.grant(1)
		east.send(w.message(0, 0, "new"))
		device.expect(w.connack(true, 0))
		west := w.resume("west")
		west.send(w.connack(true, 0), w.message(0, 0, "old"))
		device.expect(w.message(0, 0, "old"))
		west.takeMarker()
		west.close() // it restarts
		west = w.resume("west")
		west.send(w.connack(true, 0), w.message(0, 0, "less old"))
		w.finishDrain(west)
		device.expect(w.message(0, 0, "less old"), w.message(0, 0, "new"))
		w.expectOutcome("west", fsm.CarryDone)
		w.awaitPlainRelay()
	})
}

func TestRetryLeavesADeviceThatHasReturned(t *testing.T) {
	w := newWorld(t, mqtt.V311, 1)
	w.shorten(&w.carrier.timing.retry)
	_, _, west := w.beginMove()
	west.takeMarker()
	w.Note(fsm.SessionChange{Owner: pump, At: w.place("west"), Connect: true}, nil)
	west.close() // taken over
	await.True(t, "the end of the transfer", func() bool { return w.carrier.Running() == 0 })
}

func TestOneTransferTriesADeadBroker(t *testing.T) {
	var p places
	at, now := fsm.Place{Cluster: 1}, time.Now()
	p.noteFailure(at, now)
	now = now.Add(time.Second)
	if !p.admitRetry(at, now, time.Second) || p.admitRetry(at, now, time.Second) {
		t.Error("not exactly one retry in a pause")
	}
	if p.noteAnswer(at); !p.admitRetry(at, now, time.Second) {
		t.Error("no retry after the broker has answered")
	}
}

// In each case the old broker must get a plain DISCONNECT: no acknowledgement and no deletion.
func TestNoDeletionWithoutProof(t *testing.T) {
	for name, fault := range map[string]func(w *world, device, east, west *peer, marker []byte) fsm.CarryOutcome{
		"the device dies": func(w *world, device, _, west *peer, marker []byte) fsm.CarryOutcome {
			west.send(w.message(1, 1, "old"))
			west.returnMarker(marker)
			device.expect(w.message(1, 1, "old"))
			device.close()
			return fsm.CarryInterrupted
		},
		"the target dies": func(_ *world, _, east, _ *peer, _ []byte) fsm.CarryOutcome {
			east.close()
			return fsm.CarryInterrupted
		},
		"only an earlier marker returns": func(w *world, _, _, west *peer, marker []byte) fsm.CarryOutcome {
			marker[len(marker)-1]++
			west.returnMarker(marker)
			w.shorten(&w.carrier.timing.giveUp)
			return fsm.CarryNotEmpty
		},
		"the marker returns with QoS 0": func(w *world, _, _, west *peer, marker []byte) fsm.CarryOutcome {
			head, _ := mqtt.ParsePublishHead(marker)
			west.send(mqtt.AppendPublish(nil, w.connect.Version, mqtt.Publish{Topic: head.Topic, Payload: head.Payload}))
			w.shorten(&w.carrier.timing.giveUp)
			return fsm.CarryNotEmpty
		},
		"the session has moved on": func(w *world, _, _, west *peer, marker []byte) fsm.CarryOutcome {
			w.Note(fsm.SessionChange{Owner: pump, At: w.place("north"), Connect: true}, nil)
			west.returnMarker(marker)
			return fsm.CarryInterrupted
		},
		"the device acknowledges late": func(w *world, device, east, west *peer, _ []byte) fsm.CarryOutcome {
			west.send(w.message(1, 1, "old"))
			east.send(w.message(1, 1, "new"))
			w.shorten(&w.carrier.timing.ack)
			device.expect(w.message(1, 1, "old"), w.message(1, 1, "new"))
			device.send(acked(mqtt.PUBACK, 1), w.message(0, 0, "up"), acked(mqtt.PUBACK, 1))
			east.expect(w.message(0, 0, "up"), acked(mqtt.PUBACK, 1))
			return fsm.CarryInterrupted
		},
	} {
		t.Run(name, func(t *testing.T) {
			forVersions(t, 1, func(w *world) {
				device, east, west := w.beginMove()
				want := fault(w, device, east, west, west.takeMarker())
				west.expect(disconnect, nil)
				w.expectOutcome("west", want)
			})
		})
	}
}

func TestUnconfirmedSwitch(t *testing.T) {
	forVersions(t, 1, func(w *world) {
		w.unconfirmed.Store(true)
		device, east, west := w.beginMove()
		w.shorten(&w.carrier.timing.slow)
		east.send(w.message(0, 0, "new"))
		device.expect(w.message(0, 0, "new"))
		west.send(w.message(0, 0, "from the silent gateway"))
		device.expect(w.message(0, 0, "from the silent gateway"))
		device.close()
		west.expect(disconnect, nil)
		w.expectOutcome("west", fsm.CarryUnconfirmed)
	})
}

func TestSwitchIsRetried(t *testing.T) {
	w := newWorld(t, mqtt.V5, 1)
	w.unconfirmed.Store(true)
	w.carrier.timing.slow = soon
	_, east := w.arrive("east", false)
	west := w.resume("west")
	west.send(w.connack(true, 0))
	east.grant(1)
	await.True(t, "a failed switch", func() bool {
		left := w.tables.StoredSession(pump.Key, pump.Tenant).Left
		return len(left) == 1 && left[0].Outcome == fsm.CarryUnconfirmed
	})
	w.unconfirmed.Store(false)
	w.finishDrain(west)
	w.expectOutcome("west", fsm.CarryDone)
}

func TestDeviceLeavesAfterItsQueue(t *testing.T) {
	forVersions(t, 1, func(w *world) {
		device, east, west := w.beginMove()
		device.expectNothing()
		device.send(disconnect)
		east.expect(disconnect)
		east.close()
		device.close()
		w.finishDrain(west)
		w.expectOutcome("west", fsm.CarryDone)
	})
}

func TestOldBrokerDiesWithinAMessage(t *testing.T) {
	w := newWorld(t, mqtt.V311, 1)
	device, _, west := w.beginMove()
	west.takeMarker()
	west.frozen.Store(true)
	west.send(w.message(1, 1, strings.Repeat("x", 1<<20))[:1<<19])
	await.True(t, "the first part", func() bool { return w.carrier.Messages() == 1 })
	west.close()
	device.expect(nil)
	w.expectOutcome("west", fsm.CarryNotEmpty)
}

func TestCleanStartDeletesTheOldSession(t *testing.T) {
	forVersions(t, 1, func(w *world) {
		w.connect.CleanStart = true
		device, _ := w.arrive("east", false)
		w.expectCleanStart("west")
		device.expect(w.connack(false, 0))
		w.expectOutcome("west", fsm.CarryCleanStart)
		if subs, _ := w.tables.Subscriptions(pump); len(subs) > 0 {
			w.Errorf("still noted: %v", subs)
		}
	})
}

func TestEnhancedAuthenticationIsNotReplayed(t *testing.T) {
	w := newWorld(t, mqtt.V5, 1)
	w.connect.Properties = append(w.connect.Properties, 0x15, 0, 1, 'x')
	device, east := w.arrive("east", false)
	east.grant(1)
	device.expect(w.connack(false, 0))
	w.expectOutcome("west", fsm.CarryEnhancedAuth)
}

func TestTargetClosesOnAFilter(t *testing.T) {
	w := newWorld(t, mqtt.V311, 1)
	for range maxStrikes {
		device, east := w.arrive("east", false)
		west := w.resume("west")
		west.send(w.connack(true, 0))
		east.next()
		east.close()
		device.expect(nil)
		west.expect(disconnect)
		west.close()
	}
	device, _ := w.arrive("east", true)
	west := w.resume("west")
	west.send(w.connack(true, 0))
	device.expect(w.connack(false, 0))
	device.expectNothing()
	w.finishDrain(west)
	w.expectOutcome("west", fsm.CarryFilterDenied)
}

func TestBrokersThatShareSessionsUndeclared(t *testing.T) {
	w := newWorld(t, mqtt.V311, 1)
	w.carrier.timing.login, w.carrier.timing.greeting = soon, soon
	for i := range maxStrikes {
		device, east := w.arrive("east", true)
		east.frozen.Store(true)
		west := w.resume("west")
		if west.send(w.connack(true, 0)); i == 0 {
			east.grant(1)
		}
		west.returnMarker(west.takeMarker())
		east.close() // taken over
		device.expect(w.connack(true, 0), nil)
		w.expectOutcome("west", fsm.CarryInterrupted)
	}
	device, _ := w.arrive("east", true)
	device.expect(w.connack(true, 0))
	w.expectOutcome("west", fsm.CarryShared)
}

func TestKeptGroupMessageComesBeforeNewerOnes(t *testing.T) {
	w := newWorld(t, mqtt.V5, 1)
	w.Note(fsm.SessionChange{Owner: pump, At: w.place("east"), Connect: true}, nil)
	w.kept.Store(true)
	device, east := w.arrive("east", true)
	west := w.resume("west")
	west.send(w.connack(true, 0))
	device.expect(w.connack(true, 0))
	w.awaitProof("an empty queue", func(p *proof) bool { return p.caughtUp && p.source.t.kept })
	east.send(w.message(0, 0, "second"))
	device.expectNothing()
	west.send(w.message(0, 0, "first"))
	w.kept.Store(false)
	w.finishDrain(west)
	device.expect(w.message(0, 0, "first"), w.message(0, 0, "second"))
}

func TestBrokerThatReturnsGetsTimeForTheSwitch(t *testing.T) {
	w := newWorld(t, mqtt.V5, 1)
	w.unconfirmed.Store(true)
	w.shorten(&w.carrier.timing.retry)
	device, east := w.arrive("east", false)
	w.resume("west").close()
	east.grant(1)
	device.expect(w.connack(true, 0))
	w.inspect(func(t *transfer) bool { t.announced = t.announced.Add(-never); return true })
	w.resume("west").send(w.connack(true, 0))
	w.awaitProof("an empty queue", func(p *proof) bool { return p.caughtUp })
	east.send(w.message(0, 0, "new"))
	device.expectNothing()
}
