package moves

import (
	"context"
	"strings"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

// verdict is what becomes of a device in a move. The texts are those of left_out in a plan.
type verdict string

const (
	taken     verdict = ""
	unmatched verdict = "-" // the move is not about it
	pinned    verdict = "pinned"
	ruled     verdict = "rule"
	moving    verdict = "moving" // another move has it and has not ended
	unknown   verdict = "unknown"
	elsewhere verdict = "elsewhere"
	atTarget  verdict = "at_target"
	notPlaced verdict = "not_placed"
)

// selector says which devices a move takes. It belongs to one topology.
type selector struct {
	id        fsm.MoveID // 0 for one that has not started
	spec      *fsm.MoveSpec
	reverting bool
	filter    fsm.DeviceFilter
	topo      *fsm.Topology
	to        fsm.ClusterID
	pattern   *route.KeyPattern // nil: any
	rules     *route.Forecaster // nil: there are none
	balance   *balance          // for a rebalance
	open      map[fsm.MoveID]bool
}

// newSelector needs a spec that the tables took. The error is an *fsm.Error, or that of ctx. evenRing is for the plan of a
// rebalance that will switch the ring.
func newSelector(ctx context.Context, tables *fsm.Tables, spec *fsm.MoveSpec, evenRing bool) (*selector, error) {
	topo := tables.Topology()
	s := &selector{spec: spec, topo: topo, rules: newForecaster(topo), open: map[fsm.MoveID]bool{}}
	for _, m := range tables.Moves() {
		s.open[m.ID] = m.State.Open()
	}
	to := topo.Cluster(spec.To)
	if to == nil {
		return nil, fsm.NewError(fsm.CodeInvalid, "to", "no such cluster")
	}
	s.to = to.ID
	s.filter.Prefix = spec.Prefix
	if from := topo.Cluster(spec.From); from != nil {
		n, _ := from.NodeByName(spec.FromNode)
		s.filter.Cluster, s.filter.Node = from.ID, n.ID
		if spec.FromNode != "" && n.ID == 0 {
			return nil, fsm.NewError(fsm.CodeInvalid, "from_node", "no such node in this cluster")
		}
	} else if spec.From != "" {
		return nil, fsm.NewError(fsm.CodeInvalid, "from", "no such cluster")
	}
	var err error
	if spec.Pattern != "" {
		if s.pattern, err = route.CompileKeyPattern(spec.Pattern); err != nil {
			return nil, fsm.NewError(fsm.CodeInvalid, "pattern", "cannot be compiled")
		}
	}
	if evenRing {
		to = to.WithEvenRing()
	}
	if spec.Rebalance {
		s.balance, err = newBalance(ctx, tables, to, s.findHoldingRule)
	}
	return s, err
}

// newReturns returns the selector of a revert.
func newReturns(tables *fsm.Tables, m *fsm.Move) *selector {
	topo := tables.Topology()
	return &selector{
		id: m.ID, spec: &m.Spec, reverting: true, topo: topo, rules: newForecaster(topo), filter: fsm.DeviceFilter{Moved: m.ID},
	}
}

// newForecaster returns nil if there are no rules.
func newForecaster(topo *fsm.Topology) *route.Forecaster {
	if len(topo.Rules.List()) == 0 {
		return nil
	}
	id, _ := route.ParseIdentity(topo.Settings.Identity) // without one, nothing is certain
	return route.NewForecaster(id, topo.Rules.List())
}

// judge decides about a device. It need not have come through the filter.
func (s *selector) judge(d *fsm.Device) verdict {
	mine := s.id != 0 && d.Moved.By == s.id
	if s.reverting {
		if !mine || d.Moved.Stage == fsm.StageListed || d.Moved.Stage.Returning() {
			return unmatched
		}
		return taken
	}
	switch {
	case mine && d.Moved.Stage != fsm.StageListed, s.id != 0 && s.spec.Listed && !mine, d.Cluster == 0: // it had its turn, or is not on the list
		return unmatched
	case s.pattern != nil && !s.pattern.Matches(d.Key), s.spec.Share != 0 && uint32(route.KeyHash([]byte(d.Key))%fsm.ShareWhole) >= s.spec.Share:
		return unmatched
	case !strings.HasPrefix(string(d.Key), string(s.filter.Prefix)):
		return unmatched
	case s.filter.Cluster != 0 && d.Cluster != s.filter.Cluster, s.filter.Node != 0 && d.Pin != s.filter.Node && (d.Pin != 0 || d.Binding != s.filter.Node):
		return elsewhere
	case !s.spec.Rebalance && d.Cluster == s.to:
		return atTarget
	case !mine && s.open[d.Moved.By]:
		return moving
	case d.Pin != 0:
		return pinned
	case s.spec.PlacedOnly && !s.isPlacedByPolicy(d):
		return notPlaced
	case s.findRuleNode(d) != 0:
		return taken
	case s.ruled(d):
		return ruled
	case s.balance != nil && !s.balance.takes(d):
		return unmatched
	}
	return taken
}

// ruled reports whether a routing rule would lead the device away from where the move puts it.
func (s *selector) ruled(d *fsm.Device) bool {
	if s.rules == nil {
		return false
	}
	if s.spec.Rebalance && s.findHoldingRule(d) != nil {
		return true
	}
	r, certain := s.rules.Rule(d)
	return certain && r != nil && r.Action == fsm.RuleCluster && r.Cluster != s.spec.To
}

// findRuleNode returns the node to which a rebalance returns a device because its rule names that node. It is 0 if the
// device is there already, or if the node takes no devices.
func (s *selector) findRuleNode(d *fsm.Device) fsm.NodeID {
	if s.balance == nil || d.Binding == 0 {
		return 0
	}
	r := s.findHoldingRule(d)
	if r == nil || r.Cluster != s.spec.To || s.balance.taking[r.Node] == d.Binding {
		return 0
	}
	return s.balance.taking[r.Node]
}

// dependsOnSession reports whether the record alone cannot tell if a rule keeps the device from moving.
func (s *selector) dependsOnSession(d *fsm.Device) bool {
	if s.rules == nil {
		return false
	}
	r, certain := s.rules.Rule(d)
	return !certain || r != nil && r.Action == fsm.RuleRefuse
}

// findHoldingRule returns the rule that overrides the hash ring for a device in a rebalance, or nil. Such a rule
// names a node or another cluster, or refuses the device.
func (s *selector) findHoldingRule(d *fsm.Device) *fsm.Rule {
	if s.rules == nil {
		return nil
	}
	r, certain := s.rules.Rule(d)
	if !certain {
		r = s.topo.RuleOf(d.Tenant)
		if removed := r == nil && d.Tenant.RuleHash() != 0; removed || !d.Tenant.Known() {
			r = s.rules.RuleAtBinding(s.topo.ClusterByID(s.to), d)
		}
	}
	if r == nil || r.Action == fsm.RuleContinue || r.Cluster == s.spec.To && r.Node == "" {
		return nil
	}
	return r
}
