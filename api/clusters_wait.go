package api

import (
	"context"
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
)

// Discovery writes the nodes of a cluster a moment after its settings. Requests wait for that, so that the next request or
// device finds the nodes that the operator has asked for.

// changesNodes reports whether discovery may follow a write at once. A cluster is nil if it does not exist.
func changesNodes(before, after *fsm.Cluster) bool {
	return after != nil && (before == nil || after.Spec.Driver == fsm.DriverStatic)
}

// lacksNodes reports whether discovery has yet to write its first result, or the address table of a static cluster.
func lacksNodes(c *fsm.Cluster) bool {
	if c.Spec.Driver != fsm.DriverStatic || len(c.Nodes) == 0 {
		return len(c.Nodes) == 0 && c.Trouble == ""
	}
	differs := func(n fsm.Node) bool {
		address, listed := c.Spec.Addresses[n.Name]
		return !listed || address != n.Address
	}
	return len(c.Nodes) != len(c.Spec.Addresses) || slices.ContainsFunc(c.Nodes, differs)
}

// awaitNodes waits until none of the clusters lacks its nodes, for at most DiscoveryWait.
func (a *API) awaitNodes(ctx context.Context, names ...fsm.ClusterName) {
	ctx, cancel := context.WithTimeout(ctx, a.opts.DiscoveryWait)
	defer cancel()
	var err error
	for topo := a.tables.Topology(); err == nil; topo, err = a.tables.WaitTopology(ctx, topo) {
		isPending := func(name fsm.ClusterName) bool {
			c := topo.Cluster(name)
			return c != nil && lacksNodes(c)
		}
		if !slices.ContainsFunc(names, isPending) {
			return
		}
	}
}
