package test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// wantOutcome sends a command and compares its outcome.
func (w *world) wantOutcome(key string, cmd client.Command, outcome string) client.CommandResult {
	w.t.Helper()
	r, err := w.operator().SendCommand(w.ctx, key, cmd)
	if err != nil || r.Outcome != outcome {
		w.t.Fatalf("%s: %+v, %v; want %s", key, r, err, outcome)
	}
	return r
}

// wantOnWaking connects a device with a clean session, and compares the messages that it finds, as "level=payload".
// An empty address stands for a gateway.
func (w *world) wantOnWaking(address, key string, want ...string) {
	w.t.Helper()
	own := "devices/" + key + "/"
	d, err := w.connect(harness.DeviceOptions{Address: address, ClientID: key, CleanStart: true, Subscribe: []string{own + "#"}})
	if err == nil {
		err = d.Publish(w.ctx, harness.Message{Topic: own + "end", Payload: []byte("end"), QoS: 1})
	}
	if err == nil {
		_, err = d.Await(w.ctx, func(m harness.Message) bool { return m.Topic == own+"end" })
	}
	if err != nil {
		w.t.Fatal(err)
	}
	var got []string
	for _, m := range d.Received() {
		if m.Topic != own+"end" {
			got = append(got, strings.TrimPrefix(m.Topic, own)+"="+string(m.Payload))
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		w.t.Errorf("%s found %q, want %q", key, got, want)
	}
	d.Disconnect()
	w.eventually("the end of the session", func() (bool, string) {
		r, err := w.operator().SendCommand(w.ctx, key, client.Command{Payload: new("asleep?")})
		return r.Outcome == client.OutcomeOffline, fmt.Sprint(r, err)
	})
}

func TestSleepingDeviceFindsRetainedCommands(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	for _, kind := range []string{"emqx", "mqtt"} {
		w.addSite(kind, 1, &client.ChannelSpec{Kind: kind})
		w.assign(kind, kind)
		w.wantOutcome(kind, client.Command{Payload: new("arm"), Retain: true}, "retained")
		r := w.wantOutcome(kind, client.Command{Payload: new("60"), Retain: true, Subtopic: "config"}, "retained")
		if r.Topic != "devices/"+kind+"/config" {
			t.Errorf("the topic is %q", r.Topic)
		}
		w.wantOnWaking("", kind, "commands=arm", "config=60")
		w.wantOutcome(kind, client.Command{Payload: new(""), Retain: true}, "accepted")
		w.wantOnWaking("", kind, "config=60")
	}

	batch := client.CommandBatch{Command: client.Command{Payload: new("all"), Retain: true, Subtopic: "config"}}
	list := func(yield func(client.BatchDevice, error) bool) {
		_ = yield(client.BatchDevice{Key: "emqx"}, nil) && yield(client.BatchDevice{Key: "mqtt", Subtopic: "own"}, nil) &&
			yield(client.BatchDevice{Key: "mqtt", Retain: new(false)}, nil) && yield(client.BatchDevice{Key: "mqtt", Subtopic: "next"}, nil)
	}
	for _, err := range w.operator().SendCommands(w.ctx, batch, list) {
		if err != nil {
			t.Fatal(err)
		}
	}
	w.wantOnWaking("", "emqx", "config=all")
	w.wantOnWaking("", "mqtt", "config=60", "next=all", "own=all")

	w.assign("mqtt/pump", "mqtt")
	w.wantOutcome("mqtt", client.Command{Payload: new("x"), Subtopic: "pump/commands"}, "rejected")
	w.wantOutcome("mqtt/pump", client.Command{Payload: new("x"), Subtopic: "config"}, "offline")
}

func TestRetainedCommandFollowsItsDevice(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	w.raised()
	w.addSeparateBrokers("west", 1)
	w.addSeparateBrokers("east", 1)
	w.assign("alarm", "west")
	w.wantOnWaking("", "alarm")
	w.wantOutcome("alarm", client.Command{Payload: new("arm"), Retain: true}, "retained")
	w.assign("alarm", "east")
	w.wantOutcome("alarm", client.Command{Payload: new("60"), Retain: true, Subtopic: "config"}, "retained")
	w.wantOnWaking("", "alarm", "commands=arm", "config=60")
	w.wantOutcome("alarm", client.Command{Payload: new(""), Retain: true}, "accepted")
	w.assign("alarm", "west")
	w.wantOnWaking("", "alarm", "config=60")

	w.everywhereWritten("device topics", func(c *client.Client) (client.WriteResult, error) {
		patch := client.SettingsPatch{DeviceTopics: &[]string{"devices/{key}/commands"}}
		return c.PatchSettings(w.ctx, patch, client.WriteOptions{WaitAll: true, Force: true})
	})
	w.wantOutcome("alarm", client.Command{Payload: new("30"), Retain: true, Subtopic: "config"}, "rejected")
}

func TestDeletionOfACommandReachesTheFallback(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	w.raised()
	brokers := w.addSeparateBrokers("west", 2)
	w.everywhereWritten("carry nothing", func(c *client.Client) (client.WriteResult, error) {
		spec := client.ClusterSpec{Driver: "static", Channel: &client.ChannelSpec{Kind: "mqtt"}, Addresses: map[string]string{
			"west0": brokers[0].Address(), "west1": brokers[1].Address(),
		}}
		return c.PutCluster(w.ctx, "west", spec, client.WriteOptions{WaitAll: true, Force: true})
	})
	w.assign("alarm", "west")
	for _, b := range brokers {
		d, err := w.connect(harness.DeviceOptions{Address: b.Address(), ClientID: "earlier", CleanStart: true})
		if err == nil {
			err = d.Publish(w.ctx, harness.Message{Topic: "devices/alarm/commands", Payload: []byte("arm"), QoS: 1, Retain: true})
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	w.wantOutcome("alarm", client.Command{Payload: new(""), Retain: true}, "accepted")
	for _, b := range brokers {
		w.wantOnWaking(b.Address(), "alarm")
	}
}
