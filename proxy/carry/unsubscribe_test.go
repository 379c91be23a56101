package carry

import (
	"slices"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func TestActiveMQUnsubscribesBeforeTheCleanStart(t *testing.T) {
	for _, v := range []mqtt.Version{mqtt.V31, mqtt.V311} {
		w := newWorld(t, v, 1)
		_, east := w.arrive("east", false)
		west := w.resume("west")
		west.send(w.connack(false, 0), w.message(0, 0, "old"))
		subscribed := []string{commands}
		if v == mqtt.V311 {
			w.answerDialect("west", false)
		}
		if east.grant(1); v == mqtt.V311 {
			subscribed = append(subscribed, west.grant(2).Filter)
		}
		subscribed = append(subscribed, west.grant(2).Filter)
		west.next() // the marker
		for range nudges {
			west.grant(2)
		}
		if v == mqtt.V31 {
			w.answerDialect("west", false)
		}
		for len(subscribed) > 0 {
			packet := west.next()
			id, filters, ok := mqtt.ParseFilters(packet, v)
			if !ok || mqtt.TypeOf(packet[0]) != mqtt.UNSUBSCRIBE {
				t.Fatalf("west gets %q, and still has %q", packet, subscribed)
			}
			if w.inspect(func(t *transfer) bool { return t.sources[0].eraser != nil }) {
				t.Fatal("the clean start does not wait for the UNSUBACK")
			}
			subscribed = slices.DeleteFunc(subscribed, func(f string) bool { return f == filters[0].Filter })
			west.send(acked(mqtt.UNSUBACK, id))
		}
		w.expectDeletion(west)
		w.expectOutcome("west", fsm.CarryDone)
	}
}
