package application

import (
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
