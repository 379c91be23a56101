//go:build integration

package carrying

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

// backend is a persistent application. It sends every second command, and connected devices report to it.
type backend struct {
	*harness.Device // the last of connections
	connections     []*harness.Device
	reports         map[string][]string // by topic, the payloads that a broker has acknowledged
}

// connectBackend subscribes only at the first connection.
func (w *world) connectBackend(gateway int) {
	w.Helper()
	o := harness.DeviceOptions{
		Address: w.listeners[gateway][len(transports)].Address, ClientID: "billing", Username: user, Password: password,
		Version: 5, SessionExpiry: 3600,
	}
	if w.backend == nil {
		w.backend, o.Subscribe = &backend{reports: map[string][]string{}}, []string{"devices/+/up"}
	}
	d, err := harness.ConnectDevice(w.ctx, o)
	w.check(err)
	w.Cleanup(d.Kill)
	w.backend.Device, w.backend.connections = d, append(w.backend.connections, d)
	await.Nil(w, "the backend's subscription at all brokers", func() error {
		list, err := w.api.Applications(w.ctx)
		for _, a := range list.Items {
			if a.ClientID == o.ClientID && a.State == "connected" && a.LegCount == len(w.brokers) && a.MissingLegs == 0 {
				return nil
			}
		}
		return fmt.Errorf("%+v, %v", list, err)
	})
}

// report lets a device send its next number. A move may end its connection meanwhile, and the number is then free.
func (w *world) report(d *device) {
	topic := "devices/" + d.key + "/up"
	d.reported++
	number := strconv.Itoa(d.reported)
	if d.isConnected() && d.publish(w.ctx, harness.Message{Topic: topic, Payload: []byte(number), QoS: 1}) == nil {
		w.backend.reports[topic] = append(w.backend.reports[topic], number)
	}
}

// findMissing looks for acknowledged reports that the backend lacks.
func (b *backend) findMissing() error {
	for topic, want := range b.reports {
		got := listPayloads(b.connections, topic)
		if i := slices.IndexFunc(want, func(s string) bool { return !slices.Contains(got, s) }); i >= 0 {
			return fmt.Errorf("%s lacks %s, and has %v", topic, want[i], got)
		}
	}
	return nil
}

// listPayloads returns what arrived on a topic, in the order of the first copies.
func listPayloads(connections []*harness.Device, topic string) (payloads []string) {
	for _, c := range connections {
		for _, m := range c.Received() {
			if m.Topic == topic && !slices.Contains(payloads, string(m.Payload)) {
				payloads = append(payloads, string(m.Payload))
			}
		}
	}
	return payloads
}

// moveWithBackend is moveThereAndBack with numbered messages in both directions. At the end, each broker queues reports
// for the absent backend.
func (w *world) moveWithBackend(versions ...byte) {
	w.connectBackend(0)
	devices := w.moveThereAndBack(versions...)
	for _, d := range devices {
		if got := listPayloads(d.connections, "devices/"+d.key+"/cmd"); !slices.Equal(got, d.accepted) {
			w.Errorf("%s got %v, want %v", d.key, got, d.accepted)
		}
	}
	await.Nil(w, "the reports", w.backend.findMissing)

	w.backend.Disconnect()
	for cluster := range w.brokers {
		d := &device{key: "late-" + cluster, Device: w.connectDirectly(cluster, "late", true)}
		for range 150 { // more than any of these brokers sends without an acknowledgement
			w.report(d)
		}
		if n := len(w.backend.reports["devices/"+d.key+"/up"]); n != 150 {
			w.Errorf("%s took %d of 150 reports", cluster, n)
		}
	}
	w.connectBackend(len(w.listeners) - 1)
	await.Nil(w, "the queued reports", w.backend.findMissing)
}
