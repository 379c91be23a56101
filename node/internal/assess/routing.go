package assess

import (
	"slices"
	"strings"
	"sync"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

// routing says where devices connect under one topology while all brokers are up. It is safe for concurrent use.
type routing struct {
	topo   *fsm.Topology
	rules  *route.Forecaster // nil without rules
	owners sync.Map          // fsm.ClusterID → func(fsm.DeviceKey) *fsm.Node
	view   func() *route.View
}

func newRouting(topo *fsm.Topology) *routing {
	return &routing{
		topo: topo, rules: newForecaster(topo, topo.Rules.List()),
		view: sync.OnceValue(func() *route.View { v, _ := route.NextView(nil, topo); return v }),
	}
}

// newForecaster returns nil if there are no rules.
func newForecaster(topo *fsm.Topology, rules []fsm.Rule) *route.Forecaster {
	if len(rules) == 0 {
		return nil
	}
	id, _ := route.ParseIdentity(topo.Settings.Identity) // without one, nothing is certain
	return route.NewForecaster(id, rules)
}

// obstacle says why a device has no destination.
type obstacle uint8

const (
	routed obstacle = iota
	refusedByRule
	refusedByPolicy
	refusedByPin
	refusedWithoutNodes
	leftToPolicy // the registry or the loads decide when it connects
)

// destination is where a device connects next. With an obstacle, the place is zero.
type destination struct {
	fsm.Place
	obstacle obstacle
}

// findDestination follows the precedence of route.Decide with what a record knows. Where that is not enough for the
// rules, it assumes the rule that matched the device's last connection.
func (r *routing) findDestination(d *fsm.Device) destination {
	rule, _ := r.findDecidingRule(d)
	return r.followRule(d, rule)
}

// findDecidingRule returns the rule that decides about a device, nil if none does, and whether its record is enough to tell.
func (r *routing) findDecidingRule(d *fsm.Device) (rule *fsm.Rule, certain bool) {
	if r.rules == nil {
		return nil, true
	}
	if rule, certain = r.rules.Rule(d); !certain {
		rule = r.topo.RuleOf(d.Tenant)
	}
	return rule, certain
}

func (r *routing) followRule(d *fsm.Device, rule *fsm.Rule) destination {
	c, ruleNode := r.topo.ClusterByID(d.Cluster), fsm.NodeName("")
	switch {
	case rule == nil:
	case rule.Action == fsm.RuleRefuse:
		return destination{obstacle: refusedByRule}
	case rule.Action == fsm.RuleCluster:
		c, ruleNode = r.topo.Cluster(rule.Cluster), rule.Node
	}
	if c == nil && !r.topo.Settings.Unknown.Lasting() {
		return destination{obstacle: leftToPolicy}
	}
	if c == nil {
		if c = r.applyPolicy(d.Key); c == nil {
			return destination{obstacle: refusedByPolicy}
		}
	}
	return r.findNode(c, d, ruleNode)
}

type allHealthy struct{}

// Cooling implements route.Health.
func (allHealthy) Cooling(fsm.NodeID) bool { return false }

// applyPolicy returns the cluster of a device that has none, nil if the policy refuses it.
func (r *routing) applyPolicy(key fsm.DeviceKey) *fsm.Cluster {
	d := route.Decide(r.view(), &route.Request{Hash: route.KeyHash([]byte(key)), Keyed: true}, allHealthy{}, 1)
	if d.Instead != nil {
		return d.Instead
	}
	return d.Cluster
}

func (r *routing) findNode(c *fsm.Cluster, d *fsm.Device, ruleNode fsm.NodeName) destination {
	at := func(node fsm.NodeID) destination { return destination{Place: fsm.Place{Cluster: c.ID, Node: node}} }
	if d.Pin != 0 {
		if _, member := c.Node(d.Pin); member {
			return at(d.Pin)
		} else if d.PinStrict {
			return destination{obstacle: refusedByPin}
		}
	}
	if ruleNode != "" {
		if n, member := c.NodeByName(ruleNode); member && n.Address != "" && !n.Leaving() {
			return at(n.ID)
		}
	}
	if n, member := c.Node(d.Binding); member && !n.Leaving() && !c.Spec.NotSticky {
		return at(n.ID)
	}
	if n := r.findOwner(c, d.Key); n != nil {
		return at(n.ID)
	}
	if c.Spec.Driver == fsm.DriverStatic && len(c.Spec.Addresses) == 0 {
		return destination{obstacle: refusedWithoutNodes}
	}
	return at(0) // discovery has yet to list the nodes
}

// findOwner returns the first node of the hash ring, nil if there is none.
func (r *routing) findOwner(c *fsm.Cluster, key fsm.DeviceKey) *fsm.Node {
	cached, ok := r.owners.Load(c.ID)
	if !ok {
		owner, err := route.Owners(c)
		if err != nil {
			owner = func(fsm.DeviceKey) *fsm.Node { return nil }
		}
		cached, _ = r.owners.LoadOrStore(c.ID, owner)
	}
	return cached.(func(fsm.DeviceKey) *fsm.Node)(key)
}

// canCarry reports whether a place exists, and sessions follow the devices of a home out of it.
func (r *routing) canCarry(from fsm.Place, home fsm.ClusterID) bool {
	c, _ := r.topo.ResolvePlace(from)
	return c != nil && r.topo.CarriesFrom(from.Cluster, home)
}

// listAddresses returns the addresses of the nodes that have the sessions of a place.
func (r *routing) listAddresses(p fsm.Place) (addresses []string) {
	c := r.topo.ClusterByID(p.Cluster)
	if c == nil {
		return nil
	}
	for _, n := range c.Nodes {
		if n.Address != "" && (n.ID == p.Node || c.Spec.NotSticky || c.Spec.NodesShare()) {
			addresses = append(addresses, strings.ToLower(n.Address))
		}
	}
	return addresses
}

// isSameBroker reports whether a place under this routing has the sessions of a place under an earlier one. A node can
// get another id and stay the same broker: when it is renamed, or restored from the backup of other gateways.
func (r *routing) isSameBroker(now fsm.Place, earlier *routing, was fsm.Place) bool {
	if now.Cluster != 0 && r.topo.SharesSessions(was, now) {
		return true
	}
	old := earlier.listAddresses(was)
	return slices.ContainsFunc(r.listAddresses(now), func(address string) bool { return slices.Contains(old, address) })
}

// placesIn reports whether the policy can choose a cluster for a new device.
func (r *routing) placesIn(c *fsm.Cluster) bool {
	policy := &r.topo.Settings.Unknown
	byWeight := policy.Kind == fsm.PolicyWeighted || policy.Kind == fsm.PolicyLeastLoaded
	return policy.Cluster == c.Name || byWeight && c.Spec.Weight > 0 || policy.Kind == fsm.PolicyAsk
}

// findRule returns a rule that leads devices to a cluster, nil if there is none.
func (r *routing) findRule(c *fsm.Cluster) *fsm.Rule {
	rules := r.topo.Rules.List()
	if i := slices.IndexFunc(rules, func(rule fsm.Rule) bool { return rule.Cluster == c.Name }); i >= 0 {
		return &rules[i]
	}
	return nil
}

// findUser returns a cluster that expects devices and has c as its standby, nil if there is none.
func (r *routing) findUser(c *fsm.Cluster, records func(fsm.ClusterID) int) *fsm.Cluster {
	for _, user := range r.topo.Clusters {
		if user.Spec.Standby == c.Name && r.expectsDevices(user, records) { // standbys form no chains
			return user
		}
	}
	return nil
}

// expectsDevices reports whether devices can arrive in a cluster without a further step of an operator.
func (r *routing) expectsDevices(c *fsm.Cluster, records func(fsm.ClusterID) int) bool {
	return records(c.ID) > 0 || r.placesIn(c) || r.findRule(c) != nil || r.findUser(c, records) != nil
}

// listOpenLegs returns the legs of a cluster that take devices. It has one for a cluster whose nodes are not known yet.
func listOpenLegs(c *fsm.Cluster) (legs []fsm.Leg) {
	if len(c.Nodes) == 0 {
		return []fsm.Leg{{Cluster: c.ID}}
	}
	for i := range c.Nodes {
		if n := &c.Nodes[i]; n.Takes() {
			legs = append(legs, c.LegOf(n.ID))
		}
	}
	return slices.Compact(legs)
}
