package moves

import (
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/fleet"
	"github.com/turnout-mqtt/turnout/proxy"
)

// findDestination returns where the move or its revert puts a device. The node is 0 except in a rebalance.
func (s *selector) findDestination(d *fsm.Device) proxy.Place {
	switch {
	case s.reverting && s.spec.Rebalance:
		return proxy.Place{Cluster: d.Moved.Cluster, Node: d.Moved.Node}
	case s.reverting:
		return proxy.Place{Cluster: d.Moved.Cluster}
	case s.balance != nil:
		if node := s.findRuleNode(d); node != 0 {
			return proxy.Place{Cluster: s.to, Node: node}
		}
		if n := s.balance.owner(d.Key); n != nil {
			return proxy.Place{Cluster: s.to, Node: n.ID}
		}
	}
	return proxy.Place{Cluster: s.to}
}

// mustStay reports whether a device would not end up at its destination, because a routing rule leads it elsewhere or
// the place is gone. Unlike judge, it knows the device's session.
func (s *selector) mustStay(d *fsm.Device, state *fleet.DeviceState, to proxy.Place) bool {
	c := s.topo.ClusterByID(to.Cluster)
	if c == nil {
		return true
	}
	node, member := c.Node(to.Node)
	if to.Node != 0 && (!member || node.Leaving()) {
		return true
	}
	if s.rules == nil {
		return false
	}
	r, certain := s.rules.Rule(d)
	if !certain && !state.RuleKnown {
		r = s.topo.RuleOf(d.Tenant)
	} else if !certain {
		r = state.Rule
	}
	switch {
	case r == nil, r.Action == fsm.RuleContinue:
		return false
	case r.Action == fsm.RuleRefuse:
		return len(state.Places) > 0
	}
	return r.Cluster != c.Name || to.Node != 0 && r.Node != "" && r.Node != node.Name
}
