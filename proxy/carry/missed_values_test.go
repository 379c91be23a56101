package carry

import (
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

func TestFailoverBringsTheValuesOfSharedGroups(t *testing.T) {
	for name, tc := range map[string]struct {
		options      byte
		isDown, want bool
	}{
		"a failover":                 {1, true, true},
		"a move":                     {1, false, false},
		"the device wants no values": {1 | optionNoRetained, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			forVersions(t, 1, func(w *world) {
				w.tables.Write(&fsm.PutSharedTopic{Filter: "rooms/+/scene"})
				subs := []fsm.Subscription{{Filter: "rooms/#", Options: tc.options}}
				w.Note(fsm.SessionChange{Owner: pump, At: w.place("west"), Connect: true, Reset: true, Subscribe: subs}, nil)
				w.shorten(&w.carrier.timing.outage)
				if tc.isDown {
					w.stopWest()
				}
				device, east := w.arrive("east", false)
				if !tc.isDown {
					w.resume("west").send(w.connack(true, 0))
				}
				asked := east.grant(1).Options&optionRetainHandling == 0
				if w.connect.Version == mqtt.V5 && asked != tc.want {
					w.Fatalf("the SUBSCRIBE asks for values: %t", asked)
				}
				if device.expect(w.connack(true, 0)); !asked {
					return
				}
				makeValue := func(id uint16, topic string) []byte {
					return mqtt.AppendPublish(nil, w.connect.Version, mqtt.Publish{Topic: []byte(topic), QoS: 1, ID: id, Retain: true})
				}
				east.send(makeValue(1, "rooms/1/local"), makeValue(2, "rooms/1/scene"))
				if east.expect(acked(mqtt.PUBACK, 1)); tc.want {
					device.expect(makeValue(2, "rooms/1/scene"))
				} else {
					east.expect(acked(mqtt.PUBACK, 2))
				}
			})
		})
	}
}

// The frozen broker answers the first attempt, and the device has dropped another filter meanwhile.
func TestValuesFollowTheQueueOfAThawedBroker(t *testing.T) {
	forVersions(t, 1, func(w *world) {
		w.tables.Write(&fsm.PutSharedTopic{Filter: commands})
		for _, wait := range []*time.Duration{&w.carrier.timing.login, &w.carrier.timing.greeting, &w.carrier.timing.outage} {
			w.shorten(wait)
		}
		device, east := w.arrive("east", false)
		west := w.resume("west")
		east.grant(1)
		east.send(w.message(1, 1, "new"))
		device.expect(w.connack(true, 0), w.message(1, 1, "new"))
		request := w.packet(0xA2, []byte{0, 1}, []byte("\x00\x05other")...)
		device.send(request)
		east.expect(request)
		west.send(w.connack(true, 0), w.message(1, 2, "old"))
		device.expect(w.message(1, 2, "old"))
		if f := east.grant(1); f.Filter != commands || f.Options != 1 {
			w.Fatalf("east is asked for %+v", f)
		}
	})
}

func TestValuesFollowALateQueue(t *testing.T) {
	for name, unsubscribes := range map[string]bool{"the device keeps its filter": false, "it unsubscribes": true} {
		t.Run(name, func(t *testing.T) {
			forVersions(t, 1, func(w *world) {
				w.tables.Write(&fsm.PutSharedTopic{Filter: "rooms/#"})
				subs := []fsm.Subscription{{Filter: "rooms/#", Options: 1}}
				w.Note(fsm.SessionChange{Owner: pump, At: w.place("east"), Connect: true, Reset: true, Subscribe: subs}, nil)
				w.Note(fsm.SessionChange{Owner: pump, Left: w.place("west"), Outcome: fsm.CarryUnreachable}, nil)
				makeScene := func(id uint16, scene string, retain bool) []byte {
					p := mqtt.Publish{Topic: []byte("rooms/scene"), Payload: []byte(scene), QoS: 1, ID: id, Retain: retain}
					return mqtt.AppendPublish(nil, w.connect.Version, p)
				}
				device, east := w.arrive("east", true)
				west := w.resume("west")
				if unsubscribes {
					request := w.packet(0xA2, []byte{0, 1}, []byte("\x00\x07rooms/#")...)
					west.send(w.connack(true, 0))
					device.expect(w.connack(true, 0))
					device.send(request)
					east.expect(request)
					west.send(makeScene(1, "day", false))
					device.expect(makeScene(1, "day", false))
					device.send(disconnect)
					east.expect(disconnect)
					return
				}
				west.send(w.connack(true, 0), makeScene(1, "day", false))
				device.expect(w.connack(true, 0), makeScene(1, "day", false))
				if f := east.grant(1); f.Filter != "rooms/#" || f.Options != 1 {
					w.Fatalf("east is asked for %+v", f)
				}
				east.send(makeScene(2, "night", true))
				device.expectNothing()
				device.send(acked(mqtt.PUBACK, 1))
				west.expect(acked(mqtt.PUBACK, 1))
				w.finishDrain(west)
				device.expect(makeScene(2, "night", true))
			})
		})
	}
}
