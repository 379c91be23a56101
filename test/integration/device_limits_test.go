//go:build integration

package integration

import (
	"testing"

	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

func TestOperatorFindsAndBlocksOffenders(t *testing.T) {
	t.Parallel()
	f := startExistingFleet(t)
	connect := func(id string, gateway int) *harness.Device {
		return connectClient(t, harness.DeviceOptions{Address: f.gateways[gateway].MQTT(), ClientID: id, CleanStart: true})
	}
	for i := range 16 {
		connect("twin", i%2)
	}
	f.expect("status", `two devices fight over the client ID "twin" in cluster west, both from 127.0.0.1`)
	f.expect("device offenders", "client_id")

	flooder := connect("flooder", 1)
	f.expect("rule add loud --client-id flood* --continue --device-messages-per-second 5 --device-burst-seconds 1", "added")
	f.expect("rule show loud", "5 messages/s, burst 1 s")
	await.True(t, "the flooder is slowed", func() bool {
		if err := flooder.Publish(t.Context(), harness.Message{Topic: "t", QoS: 1}); err != nil {
			t.Fatal(err)
		}
		list, _ := f.gateways[0].API().Offenders(t.Context(), "west", 1)
		return len(list.Items) == 1 && list.Items[0].Key == "flooder" && list.Items[0].Action == "slowed"
	})

	f.expect("device block flooder --for 0s", "--for must be")
	f.expect("device block flooder --for 1h", "blocked for 1h")
	f.expect("device export", `"blocked_until":`)
	f.expect("device block flooder --for 1s", "longer block stays")
	f.expect("device unblock flooder --wait all", "unblocked")
	f.expect("device block flooder --for 1s --wait all", "blocked for 1s")
	f.expect("device get flooder --output json", `"blocked": false`)
	connect("flooder", 0)
}
