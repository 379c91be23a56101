//go:build integration

package console

import (
	"fmt"
	"testing"

	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/fleet"
)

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
		check("application", "devices/+/up", "missing", evil)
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
