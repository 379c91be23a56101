package application

import (
	"fmt"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func TestSlowListingFillsTheOtherMembers(t *testing.T) {
	runShare(t, "groups/#", func(t *testing.T, w *world, _ *Share, north *broker) {
		list := func(name string, silence time.Duration) {
			value := packet.Publish{Topic: []byte("groups/" + name), Payload: []byte(name), Retain: true}
			go w.east.link().Write(value.Append(nil, mqtt.V5)) // a pipe has no buffer
			pass(silence)
		}
		leg := north.link()
		w.west.link().Close() // east is listed again, and seems to have no values
		pass(10 * time.Second)
		list("a", 10*time.Second) // too late for that listing
		list("a", 10*time.Second)
		list("b", 10*time.Second)
		leg.expectSilence()
		list("a", 2*time.Second) // the echo
		leg.expectMessage("a")
		leg.expectMessage("b")
	})
}

func TestFloodOfValuesIsFollowedByAComparison(t *testing.T) {
	runShare(t, "devices/+/inbox", func(t *testing.T, w *world, _ *Share, _ *broker) {
		east, west := w.east.link(), w.west.link()
		for i := range usualQueue {
			east.send(&packet.Publish{Topic: []byte("devices/w/inbox"), Payload: fmt.Append(nil, i), Retain: true})
			west.expectMessage(fmt.Sprint(i))
		}
		pass(2 * fillRetry)
		wantEqual(t, "a leg and a listing", len(w.west.listLinks()), 2)
	})
}

func TestRivalWritersAreFollowedByAComparison(t *testing.T) {
	runShare(t, "groups/#", func(t *testing.T, w *world, _ *Share, north *broker) {
		for i, b := range []*broker{w.east, w.west} {
			b.link().send(&packet.Publish{Topic: []byte("groups/scene"), Payload: fmt.Append(nil, i), Retain: true})
			pass(time.Millisecond)
		}
		pass(2 * fillRetry)
		wantEqual(t, "a leg and a listing", len(w.west.listLinks()), 2)
		wantEqual(t, "links of a member without a writer", len(north.listLinks()), 1)
	})
}
