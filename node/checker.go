package node

import (
	"context"
	"slices"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/trial"
	"github.com/turnout-mqtt/turnout/node/upstream"
)

// checker tests settings of broker clusters for the admin API. It implements api.ClusterChecker.
type checker struct {
	*upstream.Checker
	trial trial.Trial
}

// CheckCluster implements api.ClusterChecker.
func (c checker) CheckCluster(ctx context.Context, spec fsm.ClusterSpec) []client.ClusterFinding {
	return c.CheckNamedCluster(ctx, "", spec)
}

// CheckNamedCluster implements api.NamedClusterChecker. Problems of the channel are warnings, because devices connect
// without it.
func (c checker) CheckNamedCluster(ctx context.Context, name fsm.ClusterName, spec fsm.ClusterSpec) []client.ClusterFinding {
	found, members := c.Inspect(ctx, spec)
	if !slices.ContainsFunc(found, func(f upstream.Finding) bool { return f.Wrong }) {
		cluster := &fsm.Cluster{Name: name, Spec: spec}
		for _, m := range members {
			cluster.Nodes = append(cluster.Nodes, fsm.Node{Name: m.Name, Address: m.Address, State: m.State})
		}
		for _, p := range c.trial.TryCluster(ctx, cluster) {
			found = append(found, upstream.Finding{Field: p.Field, Text: p.Text})
		}
	}
	out := make([]client.ClusterFinding, len(found))
	for i, f := range found {
		out[i] = client.ClusterFinding{Location: "body", Message: f.Text, Wrong: f.Wrong}
		if f.Field != "" {
			out[i].Location += "." + f.Field
		}
	}
	return out
}
