package test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/node"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// TestLossOfASite stops the brokers of a cluster and two of three gateways. The third serves a carried session at the
// standby, also after its own restart, and sends the device back when the site returns.
func TestLossOfASite(t *testing.T) {
	t.Parallel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	w := newWorld(t, 3, func(i int, c *node.Config) { c.Zone = []string{"a", "a", "b"}[i] })
	w.raised()
	channel := &client.ChannelSpec{Kind: "mqtt"}
	west, east := w.addSite("west", 1, channel), w.addSite("east", 1, channel)
	lost, survivor := w.fleet.Gateways()[:2], w.fleet.Gateways()[2]
	w.eventually("a warning about the zone", func() (bool, string) {
		h, err := survivor.API().FleetHealth(w.ctx)
		return len(h.Warnings) == 1 && strings.Contains(h.Warnings[0], `"a" holds 2 of 3`), fmt.Sprint(h, err)
	})
	w.assign("pump", "west")
	w.nameStandby("west", "east")
	w.editCluster("west", func(s *client.ClusterSpec) {
		s.StandbyWithoutQuorum, s.CarrySessions, s.DeviceSubscriptions = true, true, []string{"devices/{key}/commands"}
	})
	var device *harness.Device
	serveAt := func(s *site, subscribe ...string) {
		t.Helper()
		w.eventually("a connection", func() (_ bool, _ string) {
			var err error
			device, err = w.connect(harness.DeviceOptions{Address: survivor.MQTT(), ClientID: "pump", Subscribe: subscribe})
			return err == nil, fmt.Sprint(err)
		})
		w.eventually("a command at "+s.name, func() (bool, string) {
			r, err := survivor.API().SendCommand(w.ctx, "pump", client.Command{Payload: &s.name})
			arrived := slices.ContainsFunc(device.Received(), func(m harness.Message) bool { return string(m.Payload) == s.name })
			return arrived && s.connected("pump") == 1, fmt.Sprint(r, err)
		})
	}
	serveAt(west, "devices/pump/commands")
	w.waitBound(map[string]string{"pump": west.home(t, "pump")})
	w.sameTables()

	for _, g := range lost {
		check(g.Stop(w.ctx))
	}
	check(west.cluster.Nodes()[0].Stop())
	serveAt(east)

	check(survivor.Stop(w.ctx))
	check(survivor.Start(w.ctx))
	if c, err := survivor.API().Cluster(w.ctx, "west"); err != nil || !c.OnStandby {
		t.Errorf("after a restart: %+v, %v", c, err)
	}
	serveAt(east)

	check(west.cluster.Nodes()[0].Start())
	for _, g := range lost {
		check(g.Start(w.ctx))
	}
	select {
	case <-device.Done():
	case <-w.ctx.Done():
		t.Fatal("the device stays at the standby:", context.Cause(w.ctx))
	}
	serveAt(west)
	w.sameTables()
}
