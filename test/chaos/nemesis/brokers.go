//go:build linux

package nemesis

import (
	"context"
	"errors"

	"github.com/turnout-mqtt/turnout/test/chaos/history"
	"github.com/turnout-mqtt/turnout/test/chaos/stand"
)

// anyNode chooses a cluster and one of its nodes.
func (f fault) anyNode() (*stand.Cluster, *stand.Node) {
	c := pick(f, f.Stand.Clusters)
	return c, c.Nodes[(f.Pick>>32)%uint64(len(c.Nodes))]
}

// node breaks one node and mends it.
func (f fault) node(ctx context.Context, breaks, mends func(*stand.Stand, context.Context, *stand.Node) error) error {
	_, n := f.anyNode()
	mended := f.breaks([]string{n.Name}, true, history.Node)
	if err := errors.Join(breaks(f.Stand, ctx, n), hold(ctx, f.Hold), mends(f.Stand, ctx, n)); err != nil {
		return err
	}
	mended()
	return nil
}

func (f fault) nodeAdded(ctx context.Context) error {
	c := pick(f, f.Stand.Clusters)
	if c.Full() {
		f.Record.Add(history.Event{Kind: history.LeftOut, Fault: f.Number, Name: string(f.Kind), Text: "no address is left for one more node of " + c.Name})
		return nil
	}
	mended := f.breaks([]string{c.NextNode()}, true, history.Node)
	f.Record.Add(history.Event{Kind: history.Topology, Cluster: c.Name, Node: c.NextNode()})
	if err := c.AddNode(ctx); err != nil {
		return err
	}
	mended()
	return hold(ctx, f.Hold)
}

// nodeRemoved takes a node away for good, so the fault has no end. A cluster keeps at least two.
func (f fault) nodeRemoved(ctx context.Context) error {
	c, n := f.anyNode()
	if len(c.Nodes) <= 2 {
		f.Record.Add(history.Event{Kind: history.LeftOut, Fault: f.Number, Name: string(f.Kind), Text: c.Name + " has only two nodes"})
		return nil
	}
	f.breaks([]string{n.Name}, true, history.Node)
	f.Record.Add(history.Event{Kind: history.Topology, Cluster: c.Name, Node: n.Name, Text: "removed"})
	return errors.Join(c.RemoveNode(ctx, n), hold(ctx, f.Hold))
}

func (f fault) nodeDraining(ctx context.Context) error {
	c, n := f.anyNode()
	mended := f.breaks([]string{n.Name}, true, history.Node)
	if err := errors.Join(c.Drain(ctx, n, true), hold(ctx, f.Hold), c.Drain(ctx, n, false)); err != nil {
		return err
	}
	mended()
	return nil
}

// managerGone takes the management API of a cluster away, which nobody but the operator may notice.
func (f fault) managerGone(ctx context.Context) error {
	c := pick(f, f.Stand.Clusters)
	mended := f.breaks([]string{c.Name + "-manager"}, true)
	if err := errors.Join(c.KillManager(ctx), hold(ctx, f.Hold), c.StartManager(ctx)); err != nil {
		return err
	}
	mended()
	return nil
}

func (f fault) clusterAdded(ctx context.Context) error {
	mended := f.breaks([]string{"green"}, true)
	f.Record.Add(history.Event{Kind: history.Topology, Cluster: "green"})
	if err := f.Stand.AddCluster(ctx, "green"); err != nil {
		return err
	}
	f.Introduce(nil, f.Stand.Clusters[len(f.Stand.Clusters)-1:])
	mended()
	if err := f.Stand.ExtendTraffic(ctx); err != nil {
		return err
	}
	return hold(ctx, f.Hold)
}

// clusterLost kills all nodes of the cluster that has a standby, and starts them once the devices are there. The fault is over when they may return.
func (f fault) clusterLost(ctx context.Context) error {
	c := f.Stand.Clusters[0]
	mended := f.breaks(nameNodes(c), true, history.Node)
	if err := errors.Join(c.KillNodes(ctx), c.WaitStandby(ctx, true)); err != nil {
		return err
	}
	f.Record.Add(history.Event{Kind: history.Standby, Fault: f.Number, Cluster: c.Name, Name: c.Standby})
	if err := errors.Join(hold(ctx, f.Hold), c.StartNodes(ctx), c.WaitStandby(ctx, false)); err != nil {
		return err
	}
	mended()
	return nil
}

// breakCluster breaks all nodes of the cluster that has no standby, and mends them.
func (f fault) breakCluster(ctx context.Context, breaks, mends func(*stand.Cluster, context.Context) error) error {
	c := f.Stand.Clusters[1]
	mended := f.breaks(nameNodes(c), true, history.Node)
	if err := errors.Join(breaks(c, ctx), hold(ctx, f.Hold), mends(c, ctx)); err != nil {
		return err
	}
	mended()
	return nil
}

func nameNodes(c *stand.Cluster) (names []string) {
	for _, n := range c.Nodes {
		names = append(names, n.Name)
	}
	return names
}
