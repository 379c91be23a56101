package node

import (
	"context"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

// Pause between two counts of the sessions of all gateways. A gateway asks and answers at most ten questions a second, however many gateways there are.
const (
	loadPause        = 5 * time.Second
	loadPausePerPeer = 100 * time.Millisecond
)

// followLoads has the sessions of all gateways counted, and tells the gateway, while the policy for unknown devices needs that. It runs until ctx ends.
func followLoads(ctx context.Context, tables *fsm.Tables, count func(context.Context) (map[fsm.ClusterID]int, int), tell func(map[fsm.ClusterID]int, int)) {
	var topo *fsm.Topology
	for {
		next, err := tables.WaitTopology(ctx, topo)
		if err != nil {
			return
		}
		for topo = next; topo.Settings.Unknown.NeedsLoads() && ctx.Err() == nil; topo = tables.Topology() {
			sessions, gateways := count(ctx)
			if gateways == 0 {
				sessions = nil
			}
			tell(sessions, gateways)
			sleep.For(ctx, max(loadPause, time.Duration(len(topo.Gateways))*loadPausePerPeer))
		}
		tell(nil, 0)
	}
}
