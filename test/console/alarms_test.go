//go:build integration

package console

import (
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/fleet"
)

// TestDeadBrokerIsOneProblem reads about an outage in the overview and in the history.
func TestDeadBrokerIsOneProblem(t *testing.T) {
	t.Parallel()
	s := startStand(t, fleet.Options{Applications: true})
	for cluster, node := range map[string]string{"west": "w1", "east": "e1"} {
		s.startBrokers(cluster)
		address := s.brokers[cluster].Overrides()[s.brokers[cluster].Nodes()[0].Name()]
		s.written("add "+cluster, func() error {
			spec := client.ClusterSpec{Driver: "static", Addresses: map[string]string{node: address}}
			_, err := s.api().PutCluster(s.ctx, cluster, spec, client.WriteOptions{WaitAll: true})
			return err
		})
	}
	s.written("connect the application", func() error {
		backend, err := harness.ConnectDevice(s.ctx, harness.DeviceOptions{
			Address: s.fleet.Gateways()[1].Applications(), ClientID: evil + disguised, Subscribe: []string{"devices/+/up"},
		})
		if err == nil {
			t.Cleanup(func() { backend.Disconnect() })
		}
		return err
	})
	s.must(s.brokers["west"].Nodes()[0].Stop())
	var b *browser
	for _, w := range windows {
		b = newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), w)
		b.open("")
		b.sees("west: w1", "↳ The cluster west has no usable node", `↳ Application "`+evil)
		b.looksAt(w, "dead-broker")
		b.open("/alarms")
		b.sees("west: w1", "still active", "caused cluster_down", "caused application_leg on gw-2", evil+`pump\u202e`)
		b.looksAt(w, "alarm-history")
	}
	b.open("/alarms?at=2020-01-01T10:00")
	b.sees("No problem was recorded", "There is no record from")
	b.open("/alarms?at=2999-01-01T10:00")
	b.sees("Choose a time in the past")
}
