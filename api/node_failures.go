package api

import (
	"context"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

func (a *API) registerNodeFailures() {
	register(a, RoleRead, get("list-node-failures", "/v1/clusters/{cluster}/failures", "Ask all gateways which nodes of a broker cluster they cannot use, and why"), a.listNodeFailures)
}

func (a *API) listNodeFailures(ctx context.Context, in *ClusterPath) (*answer[client.NodeFailureList], error) {
	index := a.tables.Index()
	c, p := a.cluster(in.Cluster)
	if p != nil {
		return nil, p
	}
	if a.opts.NodeFailures == nil {
		return list(index, client.NodeFailureList{Items: []client.NodeFailure{}}), nil
	}
	return list(index, a.opts.NodeFailures.ListNodeFailures(ctx, c.ID)), nil
}

// failuresIn returns what this gateway knows of the nodes of a cluster, by name.
func (a *API) failuresIn(cluster fsm.ClusterName) map[string]*client.NodeFailure {
	if a.opts.NodeFailures == nil {
		return nil
	}
	out := map[string]*client.NodeFailure{}
	for _, f := range a.opts.NodeFailures.NodeFailures() {
		if f.Cluster == string(cluster) {
			out[f.Node] = &f
		}
	}
	return out
}
