package upstream

import (
	"fmt"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

func TestRabbitMQReportsHiddenQueues(t *testing.T) {
	h := driver.NewHTTPClient(loopback(t))
	t.Cleanup(h.Close)
	for overview, want := range map[string]string{
		`{"object_totals":{"queues":1}}`: "[]",
		`{"object_totals":{"queues":9}}`: "only 1 of its 9 queues",
		`{}`:                             "did not report",
	} {
		spec := emqxSpec(servePages(t, map[string]string{
			"/api/overview": overview,
			"/api/queues 1": `{"total_count":1,"items":[{"name":"mqtt-subscription-aqos0","node":"n1"}]}`,
		}))
		spec.Driver = fsm.DriverRabbitMQ
		page, err := newDriver(spec, h).(driver.ClientLister).ListClients(t.Context(), "queues:")
		if err != nil || len(page.Clients) != 1 || !strings.Contains(fmt.Sprint(page.Warnings), want) {
			t.Errorf("%s: got %+v, %v; want one client and %q", overview, page, err, want)
		}
	}
}
