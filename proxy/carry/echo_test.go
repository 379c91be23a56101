package carry

import (
	"slices"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func groupMessage(id uint16) mqtt.Publish {
	return mqtt.Publish{Topic: []byte("all"), Payload: []byte("tick"), QoS: 1, ID: id}
}

func tick(id uint16) []byte { return mqtt.AppendPublish(nil, mqtt.V311, groupMessage(id)) }

func resend(message []byte) []byte { return slices.Concat([]byte{message[0] | 0x08}, message[1:]) }

// holdMarker plays NATS up to the first delivery of the marker.
func (p *peer) holdMarker() (marker []byte) {
	p.w.Helper()
	p.grant(0x80)
	p.grant(1)
	marker = p.next()
	p.send(marker)
	p.w.awaitRest()
	return marker
}

func (w *world) awaitRest() {
	w.Helper()
	w.awaitProof("a quiet round behind the marker", func(p *proof) bool { return p.echo.rested })
}

// leaveWith lets the device go without acknowledging a last message.
func (p *peer) leaveWith(source *peer, message []byte) {
	p.w.Helper()
	source.send(message)
	p.expect(message)
	p.send(disconnect)
}

// newSleepyWorld has a device that has switched to east, and whose session waits at west.
func newSleepyWorld(t *testing.T) *world {
	w := newWorld(t, mqtt.V311, 1)
	w.tables.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
	w.Note(fsm.SessionChange{Owner: pump, At: w.place("east"), Connect: true}, nil)
	return w
}

func (w *world) wake() (device, west *peer) {
	w.Helper()
	device, _ = w.arrive("east", true)
	west = w.resume("west")
	west.send(w.connack(true, 0))
	device.expect(w.connack(true, 0))
	return device, west
}

// expectParting plays the end of a connection to west, with some last packets that cross the DISCONNECT.
func (w *world) expectParting(west *peer, last ...[]byte) {
	w.Helper()
	west.expect(disconnect)
	west.send(last...)
	west.close()
	w.awaitEnd()
}

func TestGroupMessagesDoNotEndTheWaitForTheEcho(t *testing.T) {
	w := newWorld(t, mqtt.V311, 1)
	device, _, west := w.beginMove()
	marker := west.holdMarker()
	device.leaveWith(west, tick(1))
	west.expect(acked(mqtt.PUBACK, 1))
	west.send(tick(2))
	west.expect(acked(mqtt.PUBACK, 2))
	west.returnMarker(resend(marker))
	w.expectDeletion(west)
	w.expectOutcome("west", fsm.CarryDone)
}

func TestLaterConnectionsContinueTheWaitForTheEcho(t *testing.T) {
	w := newSleepyWorld(t)
	device, west := w.wake()
	marker := west.holdMarker()
	for range 2 {
		device.leaveWith(west, tick(1))
		west.expect(acked(mqtt.PUBACK, 1)) // and none for the marker
		w.expectParting(west)
		device, west = w.wake()
		west.send(resend(marker))
		w.awaitProof("the echo", func(p *proof) bool { return p.echo.marker&echoedOnce != 0 })
		w.awaitRest()
	}
	west.expect(acked(mqtt.PUBACK, idMarker))
	w.expectDeletion(west)
	w.expectOutcome("west", fsm.CarryDone)
}

func TestMissedMessageVoidsTheMarker(t *testing.T) {
	for name, miss := range map[string]func(w *world, device, west *peer){
		"on the device's topic": func(w *world, device, west *peer) {
			device.leaveWith(west, w.message(1, 1, "late"))
			w.expectParting(west)
		},
		"resent to a group": func(w *world, device, west *peer) {
			device.leaveWith(west, resend(tick(1)))
			w.expectParting(west)
		},
		"after the DISCONNECT": func(w *world, device, west *peer) {
			device.send(disconnect)
			w.expectParting(west, resend(w.message(1, 1, "late")))
		},
		"by a gateway that may die": func(w *world, _, _ *peer) {},
	} {
		t.Run(name, func(t *testing.T) {
			w := newSleepyWorld(t)
			findMarker := func() uint32 { return w.tables.StoredSession(pump.Key, pump.Tenant).Left[0].Marker }
			device, west := w.wake()
			west.holdMarker()
			device.send(disconnect)
			if w.expectParting(west); findMarker() == 0 {
				t.Fatal("the marker is not passed on")
			}
			device, west = w.wake()
			w.awaitRest()
			if miss(w, device, west); findMarker() != 0 {
				t.Error("the next connection would trust the marker")
			}
		})
	}
}
