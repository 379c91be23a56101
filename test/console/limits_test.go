//go:build integration

package console

import "testing"

func TestDeviceLimits(t *testing.T) {
	t.Parallel()
	s := newStand(t, nil)
	s.addCluster("west")
	s.assign("pump", "west")
	b := newBrowser(t, s.ctx, s.fleet.Gateways()[0].URL(), desktop)
	b.open("/clusters/west")
	b.clicks("Change")
	b.types("Connects of one device a minute", "1")
	b.clicks("Change")
	b.sees("1 connects/min")
	b.open("/rules")
	b.clicks("Add rule")
	b.types("Name of the rule", "pumps")
	b.types("Client ID", "pump*")
	b.chooses("If a device exceeds them", "only report it")
	b.clicks("Add")
	b.sees("Device limits: mode report")
	for range 4 {
		s.connect("pump", 0).Disconnect()
	}
	b.open("/sessions")
	b.sees("Too many connects", "2 connects reported")
	b.open("/devices/pump")
	b.clicks("Block")
	b.types("Minutes until the block ends", "30")
	b.clicks("Block")
	b.sees("Blocked until")
	b.harmless()
}
