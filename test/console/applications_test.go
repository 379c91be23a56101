//go:build integration

package console

import (
	"fmt"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/fleet"
)

// TestMoveThatWaitsForApplication forces a move and its plan past an application that the target does not know.
func TestMoveThatWaitsForApplication(t *testing.T) {
	t.Parallel()
	s := startStand(t, fleet.Options{Applications: true})
	s.addSeparateCluster("west", false)
	s.written("connect the application", func() error {
		backend, err := harness.ConnectDevice(s.ctx, harness.DeviceOptions{
			Address: s.fleet.Gateways()[1].Applications(), ClientID: "billing", Subscribe: []string{"devices/+/up"},
		})
		if err == nil {
			backend.Disconnect()
		}
		return err
	})
	s.written("set the policy", func() error {
		policy := client.PolicyPut{Policy: "cluster", Cluster: "west"}
		_, err := s.api().PutPolicy(s.ctx, policy, client.WriteOptions{WaitAll: true})
		return err
	})
	s.connect("meter", 0)
	s.eventually("the record", func() (bool, string) {
		d, err := s.api().Device(s.ctx, "meter")
		return d.Origin == "placed", fmt.Sprint(d, err)
	})
	s.addCluster("east")

	const force, misses = "Do not wait for applications (force)", "will miss the messages"
	b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), desktop)
	apps, err := s.api().Applications(s.ctx)
	s.must(err)
	b.open("/applications/" + apps.Items[0].ID)
	b.types("Device", "meter")
	b.types("Topic", "$"+evil)
	b.clicks("Check")
	b.sees("No filter of the application matches the topic")
	b.looksAt(desktop, "check")
	b.open("/moves/new?from=west")
	b.clicks(force)
	b.clicks("Show the plan")
	b.sees(misses)
	b.looksAt(desktop, "forced-plan")
	b.clicks(force)
	b.clicks("Show the plan")
	b.sees("The move would wait")
	b.clicks("Move 1 device")
	b.sees("or resume with force")

	b.clicks("Cancel")
	b.sees("Cancel the move")
	b.clicks("Keep the move")
	b.clicks("Resume")
	b.sees("The move would wait")
	b.clicks(force)
	b.sees(misses)
	b.looksAt(desktop, "forced-resume")
	b.clicks("Resume")
	s.eventually("the move", func() (bool, string) {
		d, err := s.api().Device(s.ctx, "meter")
		return d.Cluster == "east", fmt.Sprint(d, err)
	})

	b.open("/devices/meter")
	if b.sees(`Its record names the cluster "east".`); strings.Contains(b.text(), "first connected") {
		t.Errorf("the device first connected to west:\n%s", b.text())
	}
}

// TestRefusedApplications finds the setting that a publisher needed after it has left, a backend that could not connect,
// and a hub with more filters than its page shows.
func TestRefusedApplications(t *testing.T) {
	t.Parallel()
	s := startStand(t, fleet.Options{Applications: true})
	s.addCluster("west")
	connect := func(o harness.DeviceOptions) (*harness.Device, error) {
		o.Address, o.CleanStart = s.fleet.Gateways()[1].Applications(), true
		return harness.ConnectDevice(s.ctx, o)
	}
	var hub *harness.Device
	s.written("connect the hub", func() (err error) {
		o := harness.DeviceOptions{ClientID: "hub"}
		for i := range 130 {
			o.Subscribe = append(o.Subscribe, fmt.Sprintf("rooms/%03d", i))
		}
		hub, err = connect(o)
		return err
	})
	t.Cleanup(hub.Kill)
	script, err := connect(harness.DeviceOptions{ClientID: "script"})
	s.must(err)
	s.must(script.Publish(s.ctx, harness.Message{Topic: "news/" + evil}))
	script.Disconnect()
	for _, n := range s.brokers["west"].Nodes() {
		n.Refuse(0x86) // bad user name or password
	}
	if _, err := connect(harness.DeviceOptions{ClientID: "billing", Version: 5}); err == nil {
		t.Fatal("the broker has accepted the application")
	}
	for _, w := range windows {
		b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), w)
		check := func(name string, texts ...string) {
			b.sees(texts...)
			if b.harmless(); *screens != "" {
				b.pictures(w.name + "-" + name)
			}
		}
		b.open("/")
		check("refused-alarm", `"script" has 1 refused`, "--other-topics")
		b.open("/applications")
		check("refused-list", "1 refused", "news/", "--other-topics")
		b.clicks("hub")
		b.sees("rooms/099", "And 30 more")
		b.open("/applications")
		b.clicks("script")
		check("refused-application", "no session", "1 refused", "--other-topics")
		b.open("/refusals")
		check("refused-connect", "billing", "Application has wrong credentials", "bad user name or password")
	}
}

// TestApplications finds out which cluster an application misses, removes the application, and sets the device topics.
func TestApplications(t *testing.T) {
	t.Parallel()
	s := startStand(t, fleet.Options{Applications: true})
	s.addCluster("west")
	s.addCluster("east")
	for _, n := range s.brokers["east"].Nodes() {
		n.Refuse(0x88) // server unavailable
	}
	for _, w := range windows {
		var backend *harness.Device
		s.written("connect the application", func() (err error) {
			backend, err = harness.ConnectDevice(s.ctx, harness.DeviceOptions{
				Address: s.fleet.Gateways()[1].Applications(), ClientID: "billing", Username: evil,
				Subscribe: []string{"devices/+/up", evil},
			})
			return err
		})
		t.Cleanup(backend.Kill)
		b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), w)
		check := func(name string, texts ...string) {
			b.sees(texts...)
			if b.harmless(); *screens != "" {
				b.pictures(w.name + "-" + name)
			}
		}
		b.open("/applications")
		check("applications", "misses 1 of 2", "gw-2", evil)
		b.clicks("billing")
		check("application", "devices/+/up", "missing", evil, "Clusters\nall", "Session on\nwest/")
		b.clicks("Remove")
		b.sees("moves no longer wait for it")
		b.clicks("Remove")
		b.sees("There are none")
		select {
		case <-backend.Done():
		case <-s.ctx.Done():
			t.Fatal("the application is still connected")
		}

		b.open("/settings")
		b.clicks("Change the topics")
		b.types("Device topics", w.name+"/{key}")
		b.chooses("Other topics", "go to all clusters")
		b.clicks("Change")
		b.sees("The topics are changed")
		got, err := s.api().Settings(s.ctx)
		if s.must(err); fmt.Sprint(*got.Topics) != "{["+w.name+"/{key}] false {all }}" {
			t.Errorf("%+v", got.Topics)
		}
	}
}
