package moves

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

// weightPercent is how far all clusters may be from their targets without a move being proposed.
const weightPercent = 2

// weighedCluster is a cluster in a plan by weights.
type weighedCluster struct {
	client.ClusterTarget
	most   int      // devices that it may have afterwards
	shares []uint32 // for each movable device, the highest MoveSpec.Share that leaves it out
}

// isPlacedByPolicy reports whether neither an operator nor a routing rule chose the cluster of a device.
func (s *selector) isPlacedByPolicy(d *fsm.Device) bool {
	if d.Origin != fsm.OriginPlaced || d.Pin != 0 || d.Blocked {
		return false
	} else if s.rules == nil {
		return true
	}
	r, certain := s.rules.Rule(d)
	if !certain {
		if !d.Tenant.Known() {
			return false
		}
		r = s.topo.RuleOf(d.Tenant)
	}
	return r == nil || r.Action == fsm.RuleContinue
}

// PlanWeights implements api.WeightPlanner. It counts records and not sessions, which make a cluster look empty after
// an outage.
func (m *Moves) PlanWeights(ctx context.Context) (client.WeightPlan, error) {
	topo, out := m.tables.Topology(), client.WeightPlan{Clusters: []client.ClusterTarget{}}
	if topo.Features < fsm.Level7 {
		return out, fsm.NewError(fsm.CodeUnsupported, "", "upgrade all gateways first: older ones would move assigned devices too")
	}
	for _, move := range m.tables.Moves() {
		if move.State.Open() {
			return out, fsm.NewError(fsm.CodeInUse, "", "move %d has not ended; wait for its end, or cancel it", move.ID)
		}
	}
	var clusters []*weighedCluster
	byID := map[fsm.ClusterID]*weighedCluster{}
	for _, c := range topo.Clusters {
		switch {
		case c.Spec.NotSticky:
			out.Warnings = append(out.Warnings, fmt.Sprintf("cluster %s is left out: it is not sticky, so it records no devices", c.Name))
		case c.OnStandby || c.NodesTaking() == 0:
			out.Warnings = append(out.Warnings, fmt.Sprintf("cluster %s is left out: none of its nodes takes devices", c.Name))
		default:
			byID[c.ID] = &weighedCluster{ClusterTarget: client.ClusterTarget{
				Name: string(c.Name), Weight: c.Spec.Weight, Capacity: c.Spec.DeviceCapacity(), Devices: m.tables.DevicesIn(c.ID),
			}}
			clusters = append(clusters, byID[c.ID])
		}
	}
	s := &selector{topo: topo, rules: newForecaster(topo)}
	err := m.assessor.Scan(ctx, fsm.DeviceFilter{}, func(h *fsm.Holding) {
		if c := byID[h.Cluster]; c != nil && h.Slot == 0 && s.isPlacedByPolicy(&h.Device) {
			c.shares = append(c.shares, uint32(route.KeyHash([]byte(h.Key))%fsm.ShareWhole))
		}
	})
	if err != nil {
		return out, planError(err)
	}
	assignTargets(clusters)
	out.Moves = proposeMoves(clusters)
	for _, c := range clusters {
		out.Clusters = append(out.Clusters, c.ClusterTarget)
	}
	out.Warnings = append(out.Warnings, listWeightWarnings(topo, &out)...)
	return out, nil
}

// assignTargets divides the devices by weight. A cluster keeps those that cannot move, and gets none beyond its
// capacity. The other clusters share the difference.
func assignTargets(clusters []*weighedCluster) {
	total := 0
	for _, c := range clusters {
		c.Movable = len(c.shares)
		c.Devices = max(c.Devices, c.Movable) // devices may have arrived during the scan
		total += c.Devices
	}
	for _, c := range clusters {
		c.most = max(cmp.Or(c.Capacity, total), c.Devices-c.Movable)
	}
	fill := func(perWeight float64) (sum int) {
		for _, c := range clusters {
			c.Target = max(c.Devices-c.Movable, int(min(perWeight*float64(c.Weight), float64(c.most))))
			sum += c.Target
		}
		return sum
	}
	low, high := 0.0, float64(total+1)
	for range 100 { // bisection for the most devices per unit of weight
		if middle := (low + high) / 2; fill(middle) <= total {
			low = middle
		} else {
			high = middle
		}
	}
	rest := total - fill(low)
	for _, c := range clusters { // what rounding has left over
		if rest > 0 && c.Weight > 0 && c.Target < min(c.most, int(high*float64(c.Weight))) {
			c.Target, rest = c.Target+1, rest-1
		}
	}
	for _, c := range clusters { // devices for which there is no room stay
		stay := min(rest, max(0, c.Devices-c.Target))
		c.Target, rest = c.Target+stay, rest-stay
	}
}

// proposeMoves pairs clusters above their targets with those below. A move takes the devices whose hash is below its
// share, and earlier moves may have taken the lowest ones. So each share is read from the hashes themselves.
func proposeMoves(clusters []*weighedCluster) []client.ProposedMove {
	moves := []client.ProposedMove{}
	if !slices.ContainsFunc(clusters, func(c *weighedCluster) bool {
		return max(c.Devices-c.Target, c.Target-c.Devices) > max(min(1, c.Target), c.Target*weightPercent/100)
	}) {
		return moves
	}
	received := map[*weighedCluster]int{}
	for _, from := range clusters {
		if from.Devices <= from.Target {
			continue
		}
		slices.Sort(from.shares)
		gone := 0
		for _, to := range clusters {
			wanted := min(from.Devices-from.Target-gone, to.Target-to.Devices-received[to])
			if wanted <= 0 {
				continue
			}
			share := uint32(fsm.ShareWhole)
			if gone+wanted < len(from.shares) {
				share = from.shares[gone+wanted]
			}
			end, _ := slices.BinarySearch(from.shares, share) // devices with equal hashes stay together
			if n := end - gone; n > from.Devices/100_000 {    // not for what equal hashes left over
				spec := client.MoveSpec{From: from.Name, To: to.Name, Percent: percentOf(share), PlacedOnly: true}
				moves = append(moves, client.ProposedMove{Spec: spec, Devices: n})
				received[to], gone = received[to]+n, end
			}
		}
	}
	return moves
}

func listWeightWarnings(topo *fsm.Topology, plan *client.WeightPlan) (out []string) {
	for _, c := range plan.Clusters {
		if c.Capacity > 0 && c.Target >= c.Capacity {
			out = append(out, fmt.Sprintf("cluster %s is full at its target; add capacity", c.Name))
		}
		gives := slices.ContainsFunc(plan.Moves, func(m client.ProposedMove) bool { return m.Spec.From == c.Name })
		if gives && !topo.Cluster(fsm.ClusterName(c.Name)).Spec.CarrySessions {
			out = append(out, fmt.Sprintf("cluster %s does not have --carry-sessions: subscriptions and queued messages stay behind", c.Name))
		}
	}
	switch policy := topo.Settings.Unknown; {
	case len(plan.Moves) == 0:
	case policy.Kind == fsm.PolicyCluster:
		out = append(out, fmt.Sprintf("the policy ignores weights, and still sends new devices to cluster %s", policy.Cluster))
	case policy.Kind == fsm.PolicyAsk:
		out = append(out, "the moves also take devices that your registry placed")
	}
	return out
}
