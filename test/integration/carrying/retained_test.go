//go:build integration

package carrying

import (
	"slices"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

func TestRevertWhileTheNewBrokerIsDown(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	w.addMosquitto("west", false)
	ports, err := harness.FreePorts(1)
	w.check(err)
	east, err := harness.MosquittoWith(w.ctx, harness.MosquittoWithOptions{
		Dir: t.TempDir(), Listeners: []harness.MosquittoListener{{Port: ports[0]}},
	})
	w.check(err)
	t.Cleanup(func() { _ = east.Kill9() })
	w.addCluster("east", east.Address(), client.ClusterSpec{})

	retain := func(cluster, topic, payload string) {
		m := harness.Message{Topic: "devices/d-0/" + topic, Payload: []byte(payload), QoS: 1, Retain: true}
		w.check(w.connectDirectly(cluster, "backend", true).Publish(w.ctx, m))
	}
	var d *harness.Device
	connect := func() {
		d, err = harness.ConnectDevice(w.ctx, harness.DeviceOptions{
			Address: w.listeners[0][0].Address, ClientID: "d-0", CleanStart: true, Subscribe: []string{"devices/d-0/#"},
		})
		w.check(err)
		t.Cleanup(d.Kill)
	}
	awaitPayloads := func(want ...string) {
		t.Helper()
		await.True(w, "the messages", func() bool { return len(d.Received()) >= len(want) })
		var got []string
		for _, m := range d.Received() {
			got = append(got, string(m.Payload))
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Fatalf("the device got %q, want %q", got, want)
		}
	}

	retain("west", "config", "old")
	retain("west", "limit", "same")
	watcher := w.connectDirectly("west", "watcher", true, "devices/d-0/#")
	w.assignToWest(1)
	connect()
	await.True(w, "the binding", func() bool {
		record, _ := w.api.Device(w.ctx, "d-0")
		return record.Binding != nil
	})
	res, err := w.api.StartMove(w.ctx, client.MoveSpec{From: "west", To: "east"}, client.WriteOptions{})
	w.check(err)
	<-d.Done()
	connect()
	awaitPayloads("old", "same")
	await.True(w, "the report of the copy", func() bool {
		m, _ := w.api.Move(w.ctx, res.Move.ID)
		isCopied := func(r client.CarryReason) bool { return r.Reason == "copied" }
		return m.State == "done" && m.Sessions != nil && slices.ContainsFunc(m.Sessions.Reasons, isCopied)
	})
	retain("east", "config", "new")

	d.Disconnect()
	w.check(east.Pause())
	_, err = w.api.PutDevice(w.ctx, "d-0", client.DevicePut{Cluster: "west"}, client.WriteOptions{WaitAll: true})
	w.check(err)
	connect()
	retain("west", "fresh", "fresh") // follows the retained messages of the SUBSCRIBE
	awaitPayloads("fresh")
	w.check(east.Continue())
	awaitPayloads("fresh", "new", "same")
	if slices.ContainsFunc(watcher.Received(), func(m harness.Message) bool { return len(m.Payload) == 0 }) {
		t.Errorf("a subscriber at the old broker got an empty message: %v", watcher.Received())
	}
}
