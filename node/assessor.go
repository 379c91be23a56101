package node

import (
	"context"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/assess"
	"github.com/turnout-mqtt/turnout/node/internal/trial"
	"github.com/turnout-mqtt/turnout/node/upstream"
)

// newAssessor connects the assessment of changes to the fleet. The overview of applications is built later.
func (n *Node) newAssessor() *assess.Assessor {
	return assess.New(assess.Options{
		Tables: n.tables, CountSessions: n.fleet.CountSessions, FindConnected: n.findConnected,
		IsRunning: n.locator.IsRunning, TryChannel: n.tryChannel, ListApplications: n.listAllApplications,
		PredictRemoval: n.applications.PredictRemoval, GatherEarlyValues: n.applications.GatherEarlyValues,
		FindQuorumZone: n.findQuorumZone, TryShare: n.tryShare, Discover: upstream.NewChecker(n.guard).Discover,
		LacksMQTT5: func(ctx context.Context, c *fsm.Cluster) bool {
			return trial.LacksMQTT5(ctx, c, n.gateway.Brokers().ConnectAs)
		},
	})
}

func (n *Node) listAllApplications(ctx context.Context) client.ApplicationList {
	return n.applications.ListSessions(ctx)
}

func (n *Node) findConnected(ctx context.Context, keys []fsm.DeviceKey) []bool {
	states, _ := n.fleet.FindDevices(ctx, keys, 0) // a device on a silent gateway counts as asleep
	connected := make([]bool, len(keys))
	for i := range states {
		connected[i] = len(states[i].Places) > 0
	}
	return connected
}
