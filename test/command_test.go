package test

import (
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/node"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// TestCommandsReachDevices sends commands through both kinds of channel, to devices that listen and to devices that do not. Somebody who reads all
// commands changes no outcome. The embedded broker acknowledges a publication over MQTT in the same way whether anybody is subscribed or not, so the outcome must not claim more.
func TestCommandsReachDevices(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 3, nil)
	w.addSite("west", 2, &client.ChannelSpec{Kind: "emqx"})
	w.addSite("east", 2, &client.ChannelSpec{Kind: "mqtt", Topic: "to/{key}"})
	for _, c := range []struct{ id, cluster, topic, heard, unheard string }{
		{"pump-1", "west", "devices/pump-1/commands", "dispatched", "offline"},
		{"pump-2", "east", "to/pump-2", "accepted", "offline"},
	} {
		w.assign(c.id, c.cluster)
		for _, n := range w.sites[c.cluster].cluster.Nodes() {
			if _, err := w.connect(harness.DeviceOptions{Address: n.Address(), ClientID: "reader", CleanStart: true, Subscribe: []string{"#"}}); err != nil {
				t.Fatal(err)
			}
		}
		if got := w.command(c.id, "too early"); got.Outcome != c.unheard {
			t.Errorf("%s: command to a device that never connected: %+v, want %s", c.id, got, c.unheard)
		}
		d, err := w.connect(harness.DeviceOptions{ClientID: c.id, Version: 5, CleanStart: true, Subscribe: []string{c.topic}})
		if err != nil {
			t.Fatal(err)
		}
		if got := w.command(c.id, "open"); got.Outcome != c.heard || got.Cluster != c.cluster {
			t.Errorf("%s: %+v, want %s by %s", c.id, got, c.heard, c.cluster)
		}
		m, err := d.Await(w.ctx, func(m harness.Message) bool { return string(m.Payload) == "open" })
		if err != nil {
			t.Fatalf("%s: the command did not arrive: %v", c.id, err)
		}
		if m.Topic != c.topic {
			t.Errorf("%s: topic %q", c.id, m.Topic)
		}
	}
	text := "x"
	if _, err := w.operator().SendCommand(w.ctx, "nobody", client.Command{Payload: &text}); !isNotFound(err) {
		t.Errorf("command to an unknown device: %v, want 404", err)
	}
}

func (w *world) command(id, payload string) client.CommandResult {
	w.t.Helper()
	r, err := w.operator().SendCommand(w.ctx, id, client.Command{Payload: &payload})
	if err != nil {
		w.t.Fatal(err)
	}
	return r
}

// TestInventedKeyReachesNoOtherDevice runs under a policy that gives every key a cluster.
func TestInventedKeyReachesNoOtherDevice(t *testing.T) {
	t.Parallel()
	for identity, key := range map[string]string{"{client_id}": "plant/pump", "{username}/{client_id}": "ana/plant%2Fpump"} {
		w := newWorld(t, 1, func(_ int, c *node.Config) { c.Bootstrap.Identity = identity })
		w.addSite("west", 1, &client.ChannelSpec{Kind: "emqx", Topic: "to/{key}"})
		w.policy(client.PolicyPut{Policy: "cluster", Cluster: "west"})
		filters := []string{"to/" + key, "to/" + key + "/#"}
		d, err := w.connect(harness.DeviceOptions{ClientID: "plant/pump", Username: "ana", Subscribe: filters})
		if err != nil {
			t.Fatal(err)
		}
		for _, invented := range []string{key + "/firmware", key + "/", key + "/#", "+/+"} {
			if got := w.command(invented, "wrong"); got.Outcome != "rejected" {
				t.Errorf("%s: %+v", invented, got)
			}
		}
		w.command(key, "right")
		if m, err := d.Await(w.ctx, func(harness.Message) bool { return true }); err != nil || string(m.Payload) != "right" {
			t.Errorf("%s first got %q, %v", key, m.Payload, err)
		}
		w.assign("hall/7/valve", "west")
		unrecorded := strings.NewReplacer("{username}", "bob", "{client_id}", "new").Replace(identity)
		for _, absent := range []string{"hall/7/valve", unrecorded} {
			if got := w.command(absent, "later"); got.Outcome != "offline" {
				t.Errorf("%s: %+v", absent, got)
			}
		}
	}
}
