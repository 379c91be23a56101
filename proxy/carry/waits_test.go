package carry

import (
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

// inspect lets the last transfer take the steps that are due, and then asks about its state. A test can thus see that
// a step was left out, without waiting for it in vain.
func (w *world) inspect(ask func(*transfer) bool) (answer bool) {
	w.onLoop(func() {
		if l, running := w.upstream.Lower().(*layer); running {
			l.t.advance()
			answer = ask(l.t)
		}
	})
	return answer
}

func (w *world) isSessionAt(name fsm.ClusterName) bool {
	return w.tables.StoredSession(pump.Key, pump.Tenant).At == w.place(name)
}

func TestSwitchIsNotRetriedAfterALaterConnection(t *testing.T) {
	w := newWorld(t, mqtt.V5, 1)
	w.unconfirmed.Store(true)
	w.beginMove()
	await.True(t, "a failed switch", func() bool { return w.inspect(func(t *transfer) bool { return !t.retryAt.IsZero() }) })
	w.Note(fsm.SessionChange{Owner: pump, At: w.place("north"), Connect: true}, nil)
	retried := w.inspect(func(t *transfer) bool {
		t.retryAt = t.loop.Now().Add(-time.Second)
		t.advance()
		return t.switching
	})
	if retried {
		t.Error("the old connection takes the session back")
	}
}

func TestUnknownSubscriptionsDelayTheSwitch(t *testing.T) {
	w := newWorld(t, mqtt.V311, 1)
	w.carrier.timing.settle = never
	w.Note(fsm.SessionChange{Owner: pump, At: w.place("west"), Incomplete: true}, nil)
	device, east := w.arrive("east", false)
	w.resume("west").send(w.connack(true, 0))
	east.grant(1)
	device.expect(w.connack(false, 0))
	device.expectNothing()
	if !w.isSessionAt("west") {
		t.Error("publishes switched before the device could subscribe")
	}
	w.shorten(&w.carrier.timing.settle)
	await.True(t, "the switch", func() bool { return w.isSessionAt("east") })
}

func TestDeletionWaitsForAPubcomp(t *testing.T) {
	forVersions(t, 2, func(w *world) {
		device, _, west := w.beginMove()
		marker := west.takeMarker()
		device.send(acked(mqtt.PUBREL, 7))
		west.expect(acked(mqtt.PUBREL, 7))
		west.returnMarker(marker)
		await.True(w, "the proof", func() bool {
			return w.inspect(func(t *transfer) bool {
				s := t.sources[0]
				return s.state != draining || s.separate && s.proof.isComplete()
			})
		})
		if w.inspect(func(t *transfer) bool { return t.sources[0].state != draining || t.sources[0].eraser != nil }) {
			w.Fatal("the session is deleted before the broker has released the device's message")
		}
		west.send(acked(mqtt.PUBCOMP, 7))
		w.expectDeletion(west)
		w.expectOutcome("west", fsm.CarryDone)
	})
}

func TestBrokerHasTheLastWordOnSessionExpiry(t *testing.T) {
	for _, granted := range []uint32{0, 60} {
		connect := mqtt.Connect{Version: mqtt.V5, SessionExpiry: 60 - granted}
		if got := isPersistent(&connect, &mqtt.Connack{HasSessionExpiry: true, SessionExpiry: granted}); got != (granted > 0) {
			t.Errorf("asked for %d s, granted %d s: persistent %v", connect.SessionExpiry, granted, got)
		}
	}
}
