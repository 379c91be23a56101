//go:build integration

package carrying

import (
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// ActiveMQ is found in DNS. It speaks no MQTT 5, and never reports a session.
func TestBetweenMosquittoAndActiveMQ(t *testing.T) {
	t.Parallel()
	activeMQ, err := harness.ActiveMQ(t.Context(), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = activeMQ.Kill9() })
	w := newWorld(t, 2)
	w.eastDeniesSessions = true
	w.addMosquitto("west", false)
	url := "dns://" + strings.Replace(activeMQ.Address, "127.0.0.1", "localhost", 1) + "?type=A"
	w.addCluster("east", activeMQ.Address, client.ClusterSpec{Driver: "dns", ManagementURLs: []string{url}})
	w.moveWithBackend(4)
}
