//go:build integration

package console

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
)

// TestAddRabbitMQAndAdopt names no product, and has a client whose name a careless page would run.
func TestAddRabbitMQAndAdopt(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	s.startBrokers("rabbit")
	var port int
	for _, address := range s.brokers["rabbit"].Overrides() {
		_, err := fmt.Sscanf(address, "127.0.0.1:%d", &port)
		s.must(err)
	}
	mux := http.NewServeMux()
	for path, body := range map[string]string{
		"/api/nodes":    `[{"name":"r@localhost","running":true}]`,
		"/api/overview": fmt.Sprintf(`{"listeners":[{"node":"r@localhost","protocol":"mqtt","port":%d}]}`, port),
		"/api/connections": `{"items":[{"node":"r@gone","protocol":"MQTT","client_properties":{"client_id":"lost"}},
			{"node":"r@localhost","protocol":"MQTT","client_properties":{"client_id":"` + evil + `"}}]}`,
		"/api/queues": `{"items":[{"name":"mqtt-subscription-sleeperqos1","node":"r@localhost"}]}`,
	} {
		mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, body) })
	}
	api := httptest.NewServer(mux)
	t.Cleanup(api.Close)
	s.eventually("the feature level of the driver", func() (bool, string) {
		status, err := s.api().Status(s.ctx)
		return status.Features >= uint32(fsm.FeaturesFourth), fmt.Sprint(status.Features, err)
	})

	b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), windows[0])
	b.open("/clusters")
	b.clicks("Add cluster")
	b.types("Name", "rabbit")
	b.types("URL of the management API", api.URL)
	b.clicks("Add")
	b.sees("found by the management API of RabbitMQ", "over MQTT", "r@localhost")
	b.clicks("Adopt clients")
	b.clicks("Count")
	b.sees("Record 2 devices", "only get their node", "1 skipped: its node is not a member",
		"Warning: the brokers did not report their number of queues")
	if _, err := s.api().Device(s.ctx, "sleeper"); err == nil {
		t.Fatal("counting has recorded a device")
	}
	b.clicks("Record")
	b.sees("2 records")
	b.harmless()
	b.clicks("Drain r@localhost")
	b.sees("not safe to stop")
}
