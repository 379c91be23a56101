package application

import (
	"testing"
	"time"
)

func TestQueuesOfAMovedDeviceAreReported(t *testing.T) {
	for _, tc := range []struct {
		name, topic    string
		after          time.Duration // between the connection and the messages
		outage, report bool          // the first broker is down while the second one sends
	}{
		{name: "queued at two brokers", topic: "devices/meter/up", report: true},
		{name: "a broker returns", topic: "devices/meter/up", after: 20 * time.Second, outage: true, report: true},
		{name: "live messages", topic: "devices/meter/up", after: 20 * time.Second},
		{name: "a topic of many devices", topic: "up"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			runWorld(t, func(t *testing.T, w *world) {
				app := w.connect(0, 0, persistent)
				if pass(tc.after); tc.outage {
					w.west.link().Close()
					pass(0)
				}
				w.east.link().publish(1, tc.topic, "newer")
				app.acknowledge(app.expectMessage("newer").ID)
				pass(time.Second)
				w.west.link().publish(1, tc.topic, "older")
				app.acknowledge(app.expectMessage("older").ID)
				app.Close()
				pass(time.Minute)
				wantEqual(t, "reported", len(w.gateways[0].ListReordered()) == 1, tc.report)
				pass(mixUpMemory)
				wantEqual(t, "reported later", len(w.gateways[0].ListReordered()), 0)
			})
		})
	}
}
