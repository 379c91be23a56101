package application

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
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

func TestLateCopyDoesNotReplaceANewerValueOfADevice(t *testing.T) {
	runShare(t, "devices/+/state", func(t *testing.T, w *world, _ *Share, _ *broker) {
		write := func(at *broker, id uint16, payload string) {
			at.link().send(&packet.Publish{Topic: []byte(stateOfE), Payload: []byte(payload), Retain: true, QoS: 1, ID: id})
		}
		home := w.east.link()
		write(w.west, 1, "older")
		late := home.expectMessage("older")
		write(w.east, 1, "newer")
		pass(time.Millisecond)
		home.acknowledge(late.ID)
		home.acknowledge(home.expectMessage("newer").ID)
		home.expectAck(mqtt.PUBACK, 1, 0)
		write(w.east, 2, "newest")
		home.expectAck(mqtt.PUBACK, 2, 0)
		home.expectSilence()
	})
}

func TestRepeatsOfAFastWriterEnd(t *testing.T) {
	runShare(t, "devices/+/state", func(t *testing.T, w *world, sh *Share, _ *broker) {
		home := w.east.link()
		w.west.link().send(&packet.Publish{Topic: []byte(stateOfE), Payload: []byte("rival"), Retain: true, QoS: 1, ID: 1})
		pending, began := home.expectMessage("rival"), time.Now()
		for id := uint16(1); ; id++ { // each value comes before the repeat of the last one is acknowledged
			payload, isOver := fmt.Sprint(id), time.Since(began) >= sh.srv.timers.hold
			home.send(&packet.Publish{Topic: []byte(stateOfE), Payload: []byte(payload), Retain: true, QoS: 1, ID: id})
			pass(300 * time.Millisecond)
			if home.acknowledge(pending.ID); id > 1 {
				home.expectAck(mqtt.PUBACK, id-1, 0)
			}
			if isOver {
				home.expectAck(mqtt.PUBACK, id, 0)
				return
			}
			pending = home.expectMessage(payload)
		}
	})
}

func TestLateWillDoesNotReplaceTheValueOfACarriedDevice(t *testing.T) {
	for _, tc := range []struct {
		topic            string
		carries, crosses bool
	}{{"devices/w/state", true, false}, {"devices/w/note", true, true}, {"devices/w/state", false, true}} {
		runShare(t, "devices/#", func(t *testing.T, w *world, sh *Share, _ *broker) {
			if w.Assign("w", "east"); tc.carries {
				w.carryToEast("w")
			}
			w.connectDevice("w", "east", true)
			east, west := w.east.link(), w.west.link()
			east.send(&packet.Publish{Topic: []byte(tc.topic), Payload: []byte("Online"), Retain: true})
			pass(time.Second)
			west.send(&packet.Publish{Topic: []byte(tc.topic), Payload: []byte("Offline"), Retain: true, QoS: 1, ID: 1})
			if pass(time.Second); tc.crosses {
				east.expectMessage("Offline")
				return
			}
			west.expectAck(mqtt.PUBACK, 1, 0)
			east.expectSilence()
			wantText(t, findMember(sh, "west").Loss, "the value from broker east/east counts as newer")
		})
	}
}
