package proxy

import (
	"context"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/budget"
)

// keepFingerprints records the fingerprints of connected devices after an upgrade and after a restore, until ctx ends.
// Without one, the record of a device that stays connected would pass to a second tenant with the same key.
func (g *Gateway) keepFingerprints(ctx context.Context) {
	topo := g.tables.Topology()
	for {
		next, err := g.tables.WaitTopology(ctx, topo)
		if err != nil {
			return
		}
		// A restore gives the settings a new version.
		changed := next.Features != topo.Features || next.Settings.Version != topo.Settings.Version
		if topo = next; changed && topo.Features >= fsm.Level7 {
			g.recordFingerprints(ctx)
		}
	}
}

// recordFingerprints writes the fingerprint of each session that is at a recorded node without one.
func (g *Gateway) recordFingerprints(ctx context.Context) {
	for s := range g.sessions.Scan(0, false) {
		for g.bindings.depth() >= batchRecords { // leave the queue to devices that are connecting
			if !budget.Sleep(ctx, batchWait) {
				return
			}
		}
		d, _ := g.tables.Device(s.Key)
		g.tables.Topology().Narrow(&d, s.Tenant)
		placed := d.Origin == fsm.OriginPlaced && d.Pin == 0
		if placed && d.Binding == s.Place.Node && !d.Tenant.Known() && s.Tenant.Known() {
			g.bindings.add(g.newRecord(s.Key, s.Tenant, s.Place))
		}
	}
}
