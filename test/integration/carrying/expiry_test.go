//go:build integration

package carrying

import (
	"fmt"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

// Mosquitto 2.0.11 stops sending a queue after a window of expired messages, with and without the marker. The
// last run is longer than the nudges reach.
func TestCommandsBehindExpiredOnes(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		guarded bool
		version byte
		runs    []int // of expired messages
	}{{false, 4, []int{70, 70, 2100}}, {true, 4, []int{70, 70, 2100}}, {true, 5, []int{2100}}} {
		t.Run(fmt.Sprintf("%+v", tc), func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, 1)
			w.addMosquitto("west", tc.guarded)
			w.addMosquitto("east", false)
			w.assignToWest(1)
			d := &device{key: "d-0", version: tc.version, sleeps: true}
			w.connect(d)
			d.Disconnect()
			for _, run := range tc.runs {
				for range run {
					brief := client.Command{Payload: new("brief"), QoS: new(uint8(1)), ExpirySeconds: new(uint32(1))}
					_, err := w.api.SendCommand(w.ctx, d.key, brief)
					w.check(err)
				}
				w.sendCommands(d, 3)
			}
			time.Sleep(2 * time.Second) // the broker counts in whole seconds
			res, err := w.api.StartMove(w.ctx, client.MoveSpec{From: "west", To: "east"}, client.WriteOptions{})
			w.check(err)
			w.awaitCarried(res.Move.ID, 0)
			w.connect(d)
			w.awaitCarried(res.Move.ID, 1)
			await.Nil(w, "the commands", d.findMissing)
			if got := len(d.Received()); got != len(d.accepted) {
				t.Errorf("%d messages, so not all of the brief ones had expired", got)
			}
		})
	}
}
