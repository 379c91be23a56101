//go:build integration

package integration

import (
	"fmt"
	"slices"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// listPayloads returns what a client has received on a topic.
func listPayloads(d *harness.Device, topic string) (payloads []string) {
	for _, m := range d.Received() {
		if m.Topic == topic {
			payloads = append(payloads, string(m.Payload))
		}
	}
	return payloads
}

func (w *world) awaitLast(d *harness.Device, topic, payload string) {
	w.t.Helper()
	w.eventually(fmt.Sprintf("%q on %s at %s", payload, topic, d.ClientID()), func() (bool, string) {
		all := listPayloads(d, topic)
		return len(all) > 0 && all[len(all)-1] == payload, fmt.Sprint(all)
	})
}

// TestPresentValueAfterAFallback freezes the home of a device that reports its state as Tasmota does.
func TestPresentValueAfterAFallback(t *testing.T) {
	t.Parallel()
	for _, carry := range []bool{false, true} {
		t.Run(fmt.Sprint("carry-sessions=", carry), func(t *testing.T) {
			const state, marker = "devices/west-1/LWT", "devices/west-1/marker"
			w := newWorld(t)
			spec := client.ClusterSpec{
				Driver: "static", Addresses: map[string]string{}, Channel: &client.ChannelSpec{Kind: "mqtt"},
				ReturnHome: new(false), CarrySessions: carry,
			}
			for _, b := range w.brokers["west"] {
				spec.Addresses[b.name] = b.server.Address()
			}
			w.insist("cluster west", func() error {
				_, err := w.admin.PutCluster(w.ctx, "west", spec, client.WriteOptions{WaitAll: true})
				return err
			})
			w.pinToNamesake("west-1")
			hub := w.connectApplication("hub", 5, 0, "devices/#")
			w.awaitLegs("hub", 4)
			connect := func(gateway int, payload string) *harness.Device {
				d := w.connectPaho(harness.DeviceOptions{
					Address: loopback(w.gateways[gateway].mqtt), ClientID: "west-1", CleanStart: true,
					Will: &harness.Message{Topic: state, Payload: []byte("Offline"), QoS: 1, Retain: true},
				})
				publishRetained(t, d, state, payload)
				w.awaitLast(hub, state, payload)
				return d
			}
			home := w.brokers["west"][0].server
			first := connect(1, "Online at home")
			_ = home.Pause()
			first.Kill()
			second := connect(2, "Online")
			_ = home.Continue()
			direct := w.connectPaho(harness.DeviceOptions{Address: home.Address(), ClientID: "direct", Version: 5, Subscribe: []string{state}})
			w.awaitLast(direct, state, "Offline")
			publishRetained(t, direct, marker, "behind the will")
			w.awaitLast(hub, marker, "behind the will")
			if got := listPayloads(hub, state); slices.Contains(got, "Offline") {
				t.Errorf("the device is connected, and the hub got %q", got)
			}

			second.Kill()
			w.awaitLast(hub, state, "Offline")
			if !carry { // with a copy, this would be the latest change
				publishRetained(t, direct, state, "Online") // as after a crash, which publishes no will
			}
			later := w.connectApplication("later", 4, 1, "devices/#")
			w.awaitLast(later, state, "Offline")
			if !carry {
				w.awaitLast(later, marker, "behind the will") // the only copy
			}
			if got := listPayloads(later, state); slices.ContainsFunc(got, func(p string) bool { return p != "Offline" }) {
				t.Errorf("the device is dead, and a new hub got %q", got)
			}
		})
	}
}
