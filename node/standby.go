package node

import (
	"context"

	"github.com/turnout-mqtt/turnout/node/internal/standby"
	"github.com/turnout-mqtt/turnout/node/peer"
)

// startStandbys switches clusters to their standbys and back until ctx ends. Call it before devices connect.
func (n *Node) startStandbys(ctx context.Context) {
	leader := &standby.Leader{
		Tables: n.tables, Propose: n.peer.Propose, Pulses: n.fleet.Pulses, Logger: n.partLogger("standby"),
		SetAlarm: n.alarmSetter(peer.AlarmStandby),
	}
	local := &standby.Local{
		Tables: n.tables, DataDir: n.config.DataDir, Pulses: n.fleet.Pulses, Probe: n.gateway.Monitor().ProbeNode,
		HasLeader: func() bool { return n.peer.Status().Leader != "" },
		Upgrading: func() bool { return n.replaced.Load() || n.transit.Excuses(n.peer.ID()) },
		Logger:    n.partLogger("standby"), SetAlarm: n.alarmSetter(peer.AlarmLocalStandby),
	}
	local.Open()
	n.wg.Go(func() { n.peer.RunWhileLeader(ctx, leader.Lead) })
	n.wg.Go(func() {
		if n.awaitParts(ctx) == nil {
			local.Run(ctx)
		}
	})
}

// findQuorumZone returns the zone whose loss would cost the quorum.
func (n *Node) findQuorumZone() (zone string, voters []string) {
	z := peer.FindQuorumZone(n.tables.Topology(), n.peer.Status().Servers)
	return z.Name, z.Gateways
}
