//go:build integration

package integration

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// TestApplicationsLeaveTheirBrokers follows the sessions of applications through a removal, a drain, and the removal
// of a node that still has a device.
func TestApplicationsLeaveTheirBrokers(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.pinToNamesake("west-1")
	device := w.connectPaho(harness.DeviceOptions{Address: loopback(w.gateways[2].mqtt), ClientID: "west-1"})
	stayer := w.removeWorkers()
	w.publishNumbers(device, 0, 30)
	w.expectNumbers(stayer, 30)
	stayer.Disconnect()
	w.drainUnderLoad()

	w.assign("last", "east")
	last := w.connectPaho(harness.DeviceOptions{Address: loopback(w.gateways[2].mqtt), ClientID: "last"})
	backend := w.connectApplication("archive", 5, 0, "devices/last/up")
	w.awaitLegs("archive", 5)
	addresses := map[string]string{}
	var gone *broker
	for _, b := range w.brokers["east"] {
		if b.seen(t, "last") > 0 {
			gone = b
		} else {
			addresses[b.name] = loopback(b.opts.Port)
		}
	}
	w.insist("the removal of a node", func() error {
		spec := client.ClusterSpec{Driver: "static", Addresses: addresses}
		_, err := w.admin.PutCluster(w.ctx, "east", spec, client.WriteOptions{WaitAll: true, Force: true})
		return err
	})
	w.awaitAlarm("removed_node", `"last" at a removed node of cluster east`)
	w.publishNumbers(last, 0, 10)
	w.expectNumbers(backend, 10)
	last.Disconnect()
	w.awaitLegs("archive", 4)
	if n := gone.seen(t, "archive"); n != 1 {
		t.Errorf("%d connections of the application to the removed node", n)
	}
}

// removeWorkers removes an absent and a connected member of a $share group, and returns the third.
func (w *world) removeWorkers() *harness.Device {
	var workers []*harness.Device
	for i := range 3 {
		workers = append(workers, w.connectApplication(fmt.Sprint("worker-", i), 5, i, "$share/g/devices/west-1/up"))
		w.awaitLegs(workers[i].ClientID(), 4)
	}
	workers[1].Disconnect()
	w.awaitOutput("away", "application", "show", "worker-1")
	w.removeApplication("worker-1", client.WriteOptions{DryRun: true})
	for _, id := range []string{"worker-1", "worker-2"} {
		if brokers := w.removeApplication(id, client.WriteOptions{}); brokers != nil {
			w.t.Errorf("%s stays at %v", id, brokers)
		}
	}
	for id, want := range map[string]int{"worker-1": 2, "worker-2": 1} { // only the absent one needs the channel
		if n := w.brokers["west"][0].seen(w.t, id); n != want {
			w.t.Errorf("%d connections as %s, want %d", n, id, want)
		}
	}
	return workers[0]
}

// removeApplication returns the brokers that keep its subscriptions.
func (w *world) removeApplication(clientID string, o client.WriteOptions) (brokers []string) {
	w.t.Helper()
	result, err := w.admin.RemoveApplication(w.ctx, w.findApplication(clientID).ID, o)
	if err != nil {
		w.t.Fatal(err)
	}
	for _, f := range cmp.Or(result.Assessment, &client.Assessment{}).Findings {
		if f.Kind == "application_sessions_stay" {
			brokers = append(brokers, f.Examples...)
		}
	}
	return brokers
}

func (w *world) findApplication(clientID string) client.Application {
	list, _ := w.admin.Applications(w.ctx)
	if i := slices.IndexFunc(list.Items, func(a client.Application) bool { return a.ClientID == clientID }); i >= 0 {
		return list.Items[i]
	}
	return client.Application{}
}

// drainUnderLoad drains the node that has an application's session. Two ports of one Mosquitto stand for two nodes.
func (w *world) drainUnderLoad() {
	ports, err := harness.FreePorts(2)
	if err != nil {
		w.t.Fatal(err)
	}
	server, err := harness.MosquittoWith(w.ctx, harness.MosquittoWithOptions{
		Dir: w.t.TempDir(), Listeners: []harness.MosquittoListener{{Port: ports[0]}, {Port: ports[1]}},
	})
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { _ = server.Kill9() })
	w.insist("cluster north", func() error {
		addresses := map[string]string{"n1": loopback(ports[0]), "n2": loopback(ports[1])}
		spec := client.ClusterSpec{Driver: "static", Addresses: addresses, Sharing: "shared"}
		_, err := w.admin.PutCluster(w.ctx, "north", spec, client.WriteOptions{WaitAll: true})
		return err
	})
	backend := w.connectApplication("billing", 5, 0, "devices/direct/up")
	w.awaitLegs("billing", 5)
	findNode := func() string {
		return strings.TrimPrefix(strings.Join(w.findApplication("billing").Nodes, ""), "north/")
	}
	first := findNode()
	device := w.connectPaho(harness.DeviceOptions{Address: loopback(ports[0]), ClientID: "direct"})
	sent, stop := 0, make(chan struct{})
	var publishing sync.WaitGroup
	publishing.Go(func() {
		for ; ; sent++ {
			select {
			case <-stop:
				return
			case <-time.After(5 * time.Millisecond):
				w.publishNumbers(device, sent, sent+1)
			}
		}
	})
	w.turnout("cluster", "node", "drain", "north", first)
	w.eventually("the session at the other node", func() (bool, string) {
		now := findNode()
		return now != "" && now != first, now
	})
	close(stop)
	publishing.Wait()
	w.expectNumbers(backend, sent)
	seen, _ := server.ClientsSeen()
	if n := len(slices.DeleteFunc(seen, func(id string) bool { return id != "billing" })); n != 2 {
		w.t.Errorf("%d connections of the application", n)
	}

	backend.Disconnect() // it is in no group, so the removal leaves its sessions alone
	w.awaitOutput("away", "application", "show", "billing")
	for _, o := range []client.WriteOptions{{DryRun: true}, {}} {
		if brokers := w.removeApplication("billing", o); len(brokers) != 5 || !slices.Contains(brokers, "north") {
			w.t.Errorf("%+v: the subscriptions stay at %v", o, brokers)
		}
	}
}

func (w *world) publishNumbers(d *harness.Device, first, end int) {
	for n := first; n < end; n++ {
		m := harness.Message{Topic: "devices/" + d.ClientID() + "/up", Payload: []byte(strconv.Itoa(n)), QoS: 1}
		if err := d.Publish(w.ctx, m); err != nil {
			w.t.Error(err)
		}
	}
}

// expectNumbers waits for so many messages, which must come in order and once.
func (w *world) expectNumbers(backend *harness.Device, count int) {
	w.t.Helper()
	w.eventually(fmt.Sprint(count, " messages"), func() (bool, string) {
		return len(backend.Received()) >= count, fmt.Sprint(len(backend.Received()))
	})
	for i, m := range backend.Received() {
		if string(m.Payload) != strconv.Itoa(i) {
			w.t.Fatalf("message %d of %s is %q", i, backend.ClientID(), m.Payload)
		}
	}
}
