package carry

import (
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

// awaitProof waits until the proof of the first source is in a state.
func (w *world) awaitProof(what string, reached func(*proof) bool) {
	w.Helper()
	await.True(w, what, func() bool { return w.inspect(func(t *transfer) bool { return reached(&t.sources[0].proof) }) })
}

// expectNoSeal lets the waits of a usual proof pass, and checks that the source is still draining.
func (w *world) expectNoSeal() {
	w.Helper()
	w.awaitProof("a quiet round after the silence", func(p *proof) bool {
		return p.isQuiet() && p.followsSilence() && p.source.t.hasPassed(soon, p.since)
	})
	if w.inspect(func(t *transfer) bool { return t.sources[0].proof.sealed }) {
		w.Fatal("silence counts as proof")
	}
}

func TestForbiddenMarker(t *testing.T) {
	for _, code := range []byte{2, 0x87} { // Mosquitto grants the filter and drops the message
		w := newWorld(t, mqtt.V5, 1)
		_, _, west := w.beginMove()
		if west.grant(code); code == 2 {
			west.next()
		}
		w.expectDeletion(west)
		w.expectOutcome("west", fsm.CarryDone)
	}
}

func TestForbiddenMarkerWithMQTT3(t *testing.T) {
	for _, speaksV5 := range []bool{true, false} {
		w := newWorld(t, mqtt.V311, 1)
		w.connect.KeepAlive = 1
		_, _, west := w.beginMove()
		west.grant(0x80)
		west.grant(0x80)
		if w.answerDialect("west", speaksV5); speaksV5 {
			w.acceptSweep().expect(sessionEnd)
			w.expectOutcome("west", fsm.CarryDone)
			continue
		}
		w.expectNoSeal() // it may be NATS
		w.shorten(&w.carrier.timing.lifetime)
		west.expect(disconnect, nil)
		w.expectOutcome("west", fsm.CarryNotEmpty)
	}
}

func TestLateRedelivery(t *testing.T) {
	w := newWorld(t, mqtt.V311, 1)
	w.connect.KeepAlive = 1
	device, east, west := w.beginMove()
	west.grant(0x80)
	west.grant(2)
	marker := west.next()
	west.send(marker)
	east.send(w.message(1, 1, "new"))
	device.expect(w.message(1, 1, "new"))
	w.expectNoSeal()
	west.send(w.message(1, 1, "late"))
	device.send(acked(mqtt.PUBACK, 1))
	east.expect(acked(mqtt.PUBACK, 1))
	device.expect(w.message(1, 1, "late"))
	device.send(acked(mqtt.PUBACK, 1))
	west.expect(acked(mqtt.PUBACK, 1)) // and none for the marker before it
	west.returnMarker(marker)
	w.expectDeletion(west)
}

// The old broker is never silent, and the device always has a message that it has yet to acknowledge.
func TestCarryEndsUnderABroadcast(t *testing.T) {
	w := newWorld(t, mqtt.V5, 1)
	device, _, west := w.beginMove()
	west.grant(0x87)
	w.onLoop(func() { w.carrier.timing.slow = soon })
	open := uint16(1)
	west.send(w.message(1, open, "tick"))
	device.expect(w.message(1, open, "tick"))
	for sealed := false; !sealed; open++ {
		west.send(w.message(1, open+1, "tick"))
		w.awaitProof("the message", func(p *proof) bool { return p.sealed || p.source.feed.open == 2 })
		if w.inspect(func(t *transfer) bool { return t.sources[0].feed.open == 1 }) {
			break
		}
		device.expect(w.message(1, open+1, "tick"))
		device.send(acked(mqtt.PUBACK, open))
		west.expect(acked(mqtt.PUBACK, open))
		w.awaitProof("a quiet round", func(p *proof) bool { sealed = p.sealed; return sealed || p.isQuiet() })
	}
	west.send(w.message(1, open+1, "the target has this one too"))
	device.send(acked(mqtt.PUBACK, open))
	west.expect(acked(mqtt.PUBACK, open))
	w.expectDeletion(west)
	device.expectNothing()
}

func TestShortConnectionsGetNewMessagesWithoutASwitch(t *testing.T) {
	forVersions(t, 1, func(w *world) {
		w.Note(fsm.SessionChange{Owner: pump, At: w.place("east"), Connect: true}, nil)
		w.unconfirmed.Store(true)
		device, east := w.arrive("east", true)
		east.send(w.message(0, 0, "new"))
		w.resume("west").send(w.connack(true, 0), w.message(0, 0, "old"))
		device.expect(w.connack(true, 0), w.message(0, 0, "old"), w.message(0, 0, "new"))
	})
}

func TestEarlierQueueOfTheTargetComesFirst(t *testing.T) {
	forVersions(t, 1, func(w *world) {
		w.Note(fsm.SessionChange{Owner: pump, At: w.place("east"), Connect: true}, nil) // west was not drained
		device, west := w.arrive("west", true)
		west.send(w.message(1, 1, "first"))
		east := w.resume("east")
		east.send(w.connack(true, 0), w.message(0, 0, "second"))
		west.grant(1)
		device.expect(w.connack(true, 0), w.message(1, 1, "first"))
		device.send(mqtt.AppendSubscribe(nil, w.connect.Version, 1, []byte(commands), 1))
		west.grant(1)
		if device.next(); !w.isSessionAt("east") {
			w.Fatal("new messages would queue up behind the first ones, before the second")
		}
		device.send(acked(mqtt.PUBACK, 1))
		device.expect(w.message(0, 0, "second"))
		w.finishDrain(east)
		w.expectOutcome("east", fsm.CarryDone)
		w.awaitPlainRelay()
		device.expectNothing()
	})
}

func TestBroadcastsHoldNothingBackWithoutASwitch(t *testing.T) {
	w := newWorld(t, mqtt.V5, 1)
	w.unconfirmed.Store(true)
	device, east, west := w.beginMove()
	east.send(w.message(0, 0, "new"))
	west.send(w.message(1, 1, "tick"), w.message(1, 2, "tick"))
	device.expect(w.message(1, 1, "tick"), w.message(1, 2, "tick"))
	device.send(acked(mqtt.PUBACK, 1))
	w.shorten(&w.carrier.timing.slow)
	device.expect(w.message(0, 0, "new"))
}

func TestCarryEndsUnderABroadcastWithoutTheDevice(t *testing.T) {
	w := newWorld(t, mqtt.V5, 1)
	w.carrier.timing.settle = never
	device, east, west := w.beginMove()
	west.grant(0x87)
	w.awaitProof("the end of the queue", func(p *proof) bool { return p.drained })
	west.send(w.message(1, 1, "tick"))
	device.expect(w.message(1, 1, "tick"))
	device.send(disconnect)
	east.expect(disconnect)
	w.expectDeletion(west)
	w.expectOutcome("west", fsm.CarryDone)
}

func TestSlowDeviceCatchesUpWithTheOldBrokerFirst(t *testing.T) {
	w := newWorld(t, mqtt.V5, 1)
	w.carrier.timing.settle = never
	device, east, west := w.beginMove()
	west.grant(0x87)
	w.awaitProof("the end of the queue", func(p *proof) bool { return p.drained })
	west.frozen.Store(true) // so no further round is quiet
	west.send(w.message(1, 1, "tick"))
	device.expect(w.message(1, 1, "tick"))
	w.shorten(&w.carrier.timing.slow)
	w.awaitProof("the lag", (*proof).lagsBehind)
	east.send(w.message(1, 2, "tick"))
	device.expectNothing()
}
