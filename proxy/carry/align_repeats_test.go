package carry

import (
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// A star marks the copy of a shared topic, which only MQTT 5 shows.
func TestRepeatsAfterAFailoverGoFirst(t *testing.T) {
	for name, tc := range map[string]struct{ queue, want3, want5 string }{
		"one slips in":    {"3 1* 2* 3* 4 4*", "1 2 3 3 4 4", "1 2 3 3 4 4"},
		"two slip in":     {"2 3 1* 2* 3*", "1 2 3 2 3", "1 2 3 2 3"},
		"none slips in":   {"1* 2* 3 3*", "1 2 3 3", "1 2 3 3"},
		"on and off":      {"1 0 1", "1 0 1", "1 0 1"},
		"payloads return": {"1 2 3 1 4 1", "1 2 3 1 4 1", "1 2 3 1 4 1"},
		"a false match":   {"1 2 3 1", "2 3 1 1", "1 2 3 1"},
	} {
		t.Run(name, func(t *testing.T) {
			forVersions(t, 1, func(w *world) {
				w.noteGap("east")
				w.tables.Write(&fsm.UpdateNodes{Cluster: "west", Upsert: []fsm.NodeChange{tables.Up("n", "127.0.0.1:1")}})
				device, east := w.arrive("east", false)
				east.grant(1)
				device.expect(w.connack(true, 0))
				words := strings.Fields(tc.queue)
				for i, word := range words {
					p := packet.Publish{Topic: []byte(commands), Payload: []byte(word[:1]), QoS: 1, ID: uint16(i + 1)}
					if len(word) > 1 {
						p.AddUserProperty("turnout-copy", "")
					}
					east.send(p.Append(nil, w.connect.Version))
				}
				device.expectNothing()
				w.shorten(&w.carrier.timing.outage)
				want := map[mqtt.Version]string{mqtt.V311: tc.want3, mqtt.V5: tc.want5}[w.connect.Version]
				if got := strings.Join(w.takeWords(device, len(words)), " "); got != want {
					w.Errorf("the device got %s, want %s", got, want)
				}
				w.expectAcks(east, tc.queue)
			})
		})
	}
}
