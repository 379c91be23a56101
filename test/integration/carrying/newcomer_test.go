//go:build integration

package carrying

import (
	"fmt"
	"slices"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

func TestNewDeviceBringsItsSessionHome(t *testing.T) {
	t.Parallel()
	for _, substitute := range []string{"standby", "fallback"} {
		t.Run(substitute, func(t *testing.T) {
			t.Parallel()
			newWorld(t, 1).meetDeviceDuringOutage(substitute == "standby")
		})
	}
}

// meetDeviceDuringOutage lets devices connect for the first time while the node "home" is down.
func (w *world) meetDeviceDuringOutage(standby bool) {
	ports, err := harness.FreePorts(2)
	w.check(err)
	startBroker := func(port int) *harness.MosquittoServer {
		m, err := harness.Mosquitto(w.ctx, harness.MosquittoOptions{Port: port, Dir: w.TempDir()})
		w.check(err)
		w.Cleanup(func() { _ = m.Kill9() })
		return m
	}
	awaitStandby := func(on bool) {
		await.True(w, "the switch", func() bool {
			c, err := w.api.Cluster(w.ctx, "west")
			return err == nil && c.OnStandby == on
		})
	}
	connect := func(key string, filters ...string) *harness.Device {
		d, err := harness.ConnectDevice(w.ctx, harness.DeviceOptions{
			Address: w.listeners[0][0].Address, ClientID: key, Subscribe: filters,
		})
		w.check(err)
		w.Cleanup(d.Kill)
		return d
	}
	home, other := startBroker(ports[0]), startBroker(ports[1]).Address()
	spec := client.ClusterSpec{Addresses: map[string]string{"home": home.Address()}, Sharing: "separate"}
	if w.brokers["east"] = other; standby {
		w.addCluster("east", other, client.ClusterSpec{})
		spec.Standby, spec.StandbyAfterSeconds, spec.StandbyReturnSeconds = "east", 10, 10
	} else {
		spec.Addresses["other"] = other
	}
	w.addCluster("west", home.Address(), spec)
	_, err = w.api.PutPolicy(w.ctx, client.PolicyPut{Policy: "cluster", Cluster: "west"}, client.WriteOptions{WaitAll: true})
	w.check(err)
	w.check(home.Kill9())
	awaitStandby(standby)

	var key string
	for i, bound := 0, ""; bound != "home"; i++ { // the ring gives some devices to the other node
		key = fmt.Sprint("d-", i)
		connect(key, "devices/"+key+"/cmd").Disconnect()
		await.True(w, "the record of "+key, func() bool {
			record, _ := w.api.Device(w.ctx, key)
			if record.Binding != nil {
				bound = record.Binding.Name
			}
			return record.Binding != nil
		})
	}
	send := func(cluster, payload string) {
		m := harness.Message{Topic: "devices/" + key + "/cmd", Payload: []byte(payload), QoS: 1}
		w.check(w.connectDirectly(cluster, "backend", true).Publish(w.ctx, m))
	}
	home = startBroker(ports[0])
	awaitStandby(false)
	probes := 0
	await.True(w, "other devices to reach the node again", func() bool {
		probes++
		probe := fmt.Sprint("probe-", probes)
		connect(probe).Disconnect()
		seen, _ := home.ClientsSeen()
		return slices.Contains(seen, probe)
	})
	send("east", "queued")
	d := connect(key)
	send("west", "later")
	await.True(w, "both messages", func() bool { return len(d.Received()) >= 2 })
	got := listPayloads([]*harness.Device{d}, "devices/"+key+"/cmd")
	if !d.SessionPresent() || !slices.Equal(got, []string{"queued", "later"}) {
		w.Errorf("Session Present is %v, and the device got %q", d.SessionPresent(), got)
	}
}
