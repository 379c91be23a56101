//go:build integration

package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/test/harness"
)

// The brokers queue 1,000 messages for a session. The lamps get more than that in the ten seconds that a carry can wait.
func TestFailedOverDeviceCatchesUpWithItsGroups(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.turnout("cluster", "set", "west", "--carry-sessions", "--wait", "all")
	w.share("groups/#")
	sender := w.connectAt(w.brokers["east"][0], "switch")
	connectLamps := func(filters ...string) (lamps []*harness.Device) {
		for _, version := range []byte{4, 5} {
			lamps = append(lamps, w.connectPaho(harness.DeviceOptions{
				Address: loopback(w.gateways[0].mqtt), ClientID: fmt.Sprint("lamp-", version), Version: version,
				SessionExpiry: 600, Subscribe: filters,
			}))
		}
		return lamps
	}
	w.turnout("cluster", "node", "drain", "west", "west-2", "--wait", "all")
	w.assign("lamp-4", "west")
	w.assign("lamp-5", "west")
	for _, lamp := range connectLamps("groups/#") {
		w.eventually("the subscription of "+lamp.ClientID(), func() (bool, string) {
			out, _ := w.run(w.gateways[0].path, "--url", w.adminURL, "session", "show", lamp.ClientID())
			return strings.Contains(out, "groups/#"), out
		})
	}
	w.turnout("cluster", "node", "undrain", "west", "west-2", "--wait", "all")

	witness := w.connectAt(w.brokers["west"][1], "witness", "groups/scene")
	_ = w.brokers["west"][0].server.Kill9()
	w.publish(sender, "groups/scene", "night", true)
	w.awaitPayload(witness, "groups/scene", "night")
	lamps, numbers := connectLamps(), countTo(1400)
	for _, n := range numbers {
		w.publish(sender, "groups/all", n, false)
		time.Sleep(4 * time.Millisecond)
	}
	for _, lamp := range lamps {
		w.eventually("all messages at "+lamp.ClientID(), func() (bool, string) {
			got := slices.Compact(listOnTopic(lamp, "groups/all"))
			return slices.Equal(got, numbers), fmt.Sprint(len(got), " messages")
		})
		if w.awaitPayload(lamp, "groups/scene", "night"); !lamp.SessionPresent() {
			t.Errorf("%s has no session", lamp.ClientID())
		}
	}
}
