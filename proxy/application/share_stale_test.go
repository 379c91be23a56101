package application

import (
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/application/packet"
)

func TestQueuedWillDoesNotReplaceANewerValue(t *testing.T) {
	for filter, topic := range map[string]string{"groups/#": "groups/state", "devices/+/state": "devices/e/state"} {
		runShare(t, filter, func(t *testing.T, w *world, sh *Share, north *broker) {
			listener := w.east.link()
			makeValue := func(payload string) *packet.Publish {
				return &packet.Publish{Topic: []byte(topic), Payload: []byte(payload), Retain: true, QoS: 1, ID: 1}
			}
			expect := func(payload string, retain bool) {
				t.Helper()
				got := listener.expectMessage(payload)
				listener.acknowledge(got.ID)
				wantEqual(t, "retain flag of "+payload, got.Retain, retain)
			}
			w.west.behave(behaviour{down: true})
			pass(time.Second)
			north.link().send(makeValue("online"))
			expect("online", true)

			w.west.behave(behaviour{queued: makeValue("dead")})
			pass(2 * time.Second)
			expect("dead", false)
			expect("online", false)
			wantText(t, findMember(sh, "west").Loss, "the value from broker north/north counts as newer")

			w.west.listLinks()[1].send(makeValue("back"))
			expect("back", true)
		})
	}
}

func TestRivalValuesFromTwoQueuesAreReported(t *testing.T) {
	for _, second := range []string{"day", "night"} {
		runShare(t, "groups/#", func(t *testing.T, w *world, sh *Share, _ *broker) {
			sh.Close()
			for b, payload := range map[*broker]string{w.east: "day", w.west: second} {
				b.behave(behaviour{queued: &packet.Publish{Topic: []byte("groups/scene"), Payload: []byte(payload), Retain: true, QoS: 1, ID: 1}})
			}
			next := w.gateways[1].OpenShare(sh.topic, sh.opts)
			defer next.Close()
			pass(time.Second)
			told := findMember(next, "east").Loss + findMember(next, "west").Loss
			wantEqual(t, "the operator is told", strings.Contains(told, "may be newer"), second == "night")
		})
	}
}
