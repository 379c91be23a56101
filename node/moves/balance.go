package moves

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

// balance chooses the devices of a rebalance: those that leave a node with more than its share for one with less, where the hash ring has them. It takes
// as many as needed and no more. It also takes the devices that are not at the node that their rule names.
type balance struct {
	owner func(fsm.DeviceKey) *fsm.Node
	above map[fsm.NodeID]int // devices above the share of a node, below 0 if it lacks some; nodes that take no devices are not in it

	taking map[fsm.NodeName]fsm.NodeID // the nodes that take devices
}

// newBalance counts the devices of each node. ruleOf returns the rule that keeps a device out of the rebalance, or nil.
func newBalance(
	ctx context.Context, tables *fsm.Tables, c *fsm.Cluster, ruleOf func(*fsm.Device) *fsm.Rule,
) (*balance, error) {
	owner, err := route.Owners(c)
	if err != nil {
		return nil, fsm.NewError(fsm.CodeConflict, "from", "the hash ring of the cluster cannot be built")
	}
	b := &balance{owner: owner, above: map[fsm.NodeID]int{}, taking: map[fsm.NodeName]fsm.NodeID{}}
	if c.Spec.NotSticky { // its devices follow the ring by themselves
		return b, nil
	}
	for _, n := range c.Nodes {
		if n.Takes() {
			b.above[n.ID], b.taking[n.Name] = 0, n.ID
		}
	}
	total, held := 0, map[fsm.NodeID]int{}
	count := func(d *fsm.Device) {
		at, rule := cmp.Or(d.Pin, d.Binding), ruleOf(d)
		if rule != nil {
			if rule.Cluster != c.Name {
				return // it leaves the cluster when it connects again
			}
			at = cmp.Or(b.taking[rule.Node], at)
		}
		if at == 0 { // such as one that is on its way
			if n := owner(d.Key); n != nil {
				at = n.ID
			}
		}
		if _, ok := b.above[at]; ok {
			b.above[at]++
			total++
			if d.Pin != 0 || rule != nil {
				held[at]++
			}
		}
	}
	seen := 0
	tables.EachHolding(fsm.DeviceFilter{Cluster: c.ID}, func(h *fsm.Holding) bool {
		if seen++; h.Slot == 0 {
			count(&h.Device)
		}
		return seen%fsm.MaxBatch != 0 || ctx.Err() == nil
	})
	share := computeShare(total, len(b.above), held)
	for id := range b.above {
		b.above[id] -= max(share, held[id])
	}
	return b, ctx.Err()
}

// computeShare returns how many devices a node should have. A node on which pins and rules hold more than that keeps
// those, and the other nodes share the rest.
func computeShare(devices, nodes int, held map[fsm.NodeID]int) int {
	for _, n := range slices.Backward(slices.Sorted(maps.Values(held))) {
		if n > devices/nodes {
			devices, nodes = devices-n, nodes-1
		}
	}
	return devices / max(1, nodes)
}

// needsEvenRing reports whether a move is a rebalance of a cluster that does not have rendezvous hashing yet.
// When a node is added, a ring with bounded load also swaps devices among the full nodes. A rebalance does not move
// those, so it would leave the nodes uneven.
func needsEvenRing(topo *fsm.Topology, spec *fsm.MoveSpec) bool {
	c := topo.Cluster(spec.To)
	return spec.Rebalance && c != nil && c.Spec.Ring.Algorithm != fsm.RingAlgorithm2
}

// takes reports whether a device is to go, and counts it as gone.
func (b *balance) takes(d *fsm.Device) bool {
	home := b.owner(d.Key)
	if home == nil || home.ID == d.Binding || b.above[d.Binding] <= 0 || b.above[home.ID] >= 0 {
		return false
	}
	b.above[d.Binding]--
	b.above[home.ID]++
	return true
}

// eachDevice visits the records behind a key that a filter takes.
func eachDevice(ctx context.Context, tables *fsm.Tables, after fsm.DeviceKey, f fsm.DeviceFilter, visit func(*fsm.Device)) error {
	for {
		if err := ctx.Err(); err != nil {
			return err
		}
		page, next := tables.Devices(after, fsm.MaxBatch, f)
		for i := range page {
			visit(&page[i])
		}
		if after = next; next == "" {
			return nil
		}
	}
}
