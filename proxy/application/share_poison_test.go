package application

import (
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// runPoison lets west close the connection for every message whose payload begins with "poison".
func runPoison(t *testing.T, test func(t *testing.T, w *refusalWorld, send func(packet.Publish))) {
	runRefusals(t, func(t *testing.T, w *refusalWorld) {
		w.west.allow()
		w.west.locked(func() { w.west.closesOn = "poison" })
		test(t, w, func(p packet.Publish) {
			w.east.leg.send(&p)
			if pass(9 * time.Second); p.QoS > 0 {
				w.east.leg.expectAck(mqtt.PUBACK, p.ID, 0)
			}
		})
	})
}

func TestHazardClosesAMemberOnlyAtFirst(t *testing.T) {
	for qos := range byte(2) {
		runPoison(t, func(t *testing.T, w *refusalWorld, send func(packet.Publish)) {
			for id := range uint16(3) {
				p := packet.Publish{Topic: []byte("groups/a"), Payload: append([]byte("poison"), byte('a'+id)), QoS: qos, ID: id + 1}
				p.AddUserProperty("note", "two\nlines")
				send(p)
			}
			send(packet.Publish{Topic: []byte("groups/a"), Payload: []byte("fine"), QoS: 1, ID: 9})
			w.west.locked(func() {
				wantEqual(t, "closed connections", w.west.closings, 2)
				wantEqual(t, "heard at west", w.west.heard, "fine;")
			})
			w.north.locked(func() { wantEqual(t, "heard at north", w.north.heard, "poisona;poisonb;poisonc;fine;") })
			wantEqual(t, "missed", findMember(w.share, "west").Missed, 3)
			wantText(t, findMember(w.share, "west").Loss, "control character")
		})
	}
}

// An origin repeats its message if another poison has closed its own connection.
func TestPoisonWithoutAHazardIsRemembered(t *testing.T) {
	runPoison(t, func(t *testing.T, w *refusalWorld, send func(packet.Publish)) {
		for i, step := range []struct {
			payload  string
			wait     time.Duration
			closings int
			heard    string
		}{
			{"poison", 0, maxSends, ""},
			{"poison", 0, maxSends, ""},
			{"first", 0, maxSends, "first;"},
			{"poison 2", 0, 2 * maxSends, "first;"},
			{"poison 3", 0, 2*maxSends + 2, "first;"},
			{"poison 4", 0, 2*maxSends + 2, "first;"},
			{"last", topicMemory, 2*maxSends + 2, "first;last;"},
		} {
			pass(step.wait)
			send(packet.Publish{Topic: []byte("groups/a"), Payload: []byte(step.payload), QoS: 1, ID: uint16(i + 1)})
			w.west.locked(func() {
				wantEqual(t, "closed connections after "+step.payload, w.west.closings, step.closings)
				wantEqual(t, "heard after "+step.payload, w.west.heard, step.heard)
			})
		}
	})
}

func TestRuleThatDisconnectsForQoS0IsLearned(t *testing.T) {
	runPoison(t, func(t *testing.T, w *refusalWorld, send func(packet.Publish)) {
		w.west.locked(func() { w.west.forbidden = "groups/secret" })
		send(packet.Publish{Topic: []byte("groups/a"), Payload: []byte("first")})
		send(packet.Publish{Topic: []byte("groups/secret"), Payload: []byte("0")})
		wantText(t, findMember(w.share, "west").Loss, "groups/secret")
		for i := range byte(4) {
			send(packet.Publish{Topic: []byte("groups/secret"), Payload: []byte{'1' + i}})
		}
		send(packet.Publish{Topic: []byte("groups/a"), Payload: []byte("last")})
		w.west.locked(func() {
			wantEqual(t, "closed connections", w.west.closings, 3)
			wantEqual(t, "heard at west", w.west.heard, "first;last;")
		})
		wantEqual(t, "missed", findMember(w.share, "west").Missed, 4)
	})
}
