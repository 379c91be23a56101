package route

import "github.com/turnout-mqtt/turnout/fsm"

// MaxCandidates is the largest number of nodes in a decision.
const MaxCandidates = 8

// By says what chose a cluster or a node.
type By uint8

// What can choose.
const (
	ByNone       By = iota
	ByAssignment    // cluster: an operator assigned the device
	ByRule          // cluster or node: a routing rule names it
	ByPlacement     // cluster: the policy or a rule chose it earlier, and that was recorded
	ByPolicy        // cluster: the policy for unknown devices chooses it now
	ByPin           // node: an operator pinned the device
	ByBinding       // node: the device was there before, and that was recorded
	ByRing          // node: the hash ring
)

// String returns the name that the API uses.
func (b By) String() string {
	switch b {
	case ByAssignment:
		return "assignment"
	case ByRule:
		return "rule"
	case ByPlacement:
		return "placement"
	case ByPolicy:
		return "policy"
	case ByPin:
		return "pin"
	case ByBinding:
		return "binding"
	case ByRing:
		return "ring"
	}
	return "none"
}

// Request is a CONNECT to be routed.
type Request struct {
	Hash       uint64     // KeyHash of the device key; see Identity.Request for devices without one
	Keyed      bool       // the device key is not empty
	KeyTooLong bool       // there is no device key, because it would be longer than fsm.MaxKeyBytes
	Found      bool       // there is a record of the device
	Device     fsm.Device // the record
	Facts      *Facts     // for routing rules; may be nil if the view has none
	Choice     Choice     // see View.LeftToChoice

	// Set by View.FindTenant.
	rule        int // position of the first matching rule, if matched
	matched     bool
	otherTenant bool // the device of another tenant was recorded first
	recordFull  bool // and the record has no room for this one
	claims      bool // the record's fingerprint is missing or out of date
}

// Health says which nodes did not answer this gateway lately.
type Health interface {
	Cooling(fsm.NodeID) bool
}

// Decision says where a CONNECT goes. Its pointers lead into the immutable topology that it was made from.
type Decision struct {
	Refusal   Refusal
	Cluster   *fsm.Cluster // nil: none was chosen
	ClusterBy By
	Instead   *fsm.Cluster // the cluster of which Cluster is the standby; nil: none, so Cluster is where the device belongs
	Rule      *fsm.Rule    // the routing rule that matches; nil: none, or none was asked
	NodeBy    By           // what chose the device's home node; ByRing when no home is recorded
	// Confirm is whether the device has a binding that was not confirmed yet on the current day of the tables.
	Confirm bool

	binds  bool       // a success at owner is to be recorded as the device's binding
	moved  bool       // the same for any other node, because the device's record names a wrong place
	places bool       // the record does not name the cluster yet
	owner  *fsm.Node  // the node of the rule, or the first one on the ring that may be the home of devices
	home   *fsm.Node  // see Home
	claim  fsm.NodeID // see Claims
	first  fsm.NodeID // see FirstHome

	candidates [MaxCandidates]*fsm.Node
	count      int
}

// Candidates returns the nodes to try, in order.
func (d *Decision) Candidates() []*fsm.Node { return d.candidates[:d.count] }

// Postpone moves candidate i to the end of the list.
func (d *Decision) Postpone(i int) {
	n := d.candidates[i]
	copy(d.candidates[i:d.count], d.candidates[i+1:d.count])
	d.candidates[d.count-1] = n
}

// Binds reports whether a success at node n is to be recorded as the device's binding. Only the ring's first node is recorded: a device that fell
// back to another node returns to the first one when that is up again. If the brokers moved the device, it stays with the node that accepts it. A
// draining node gets no new bindings. A device that a rule leads away from its recorded cluster is recorded with the node that accepts it, so that
// commands find it.
func (d *Decision) Binds(n *fsm.Node) bool {
	return d.binds && (n == d.owner || d.moved) && !n.Leaving()
}

// Decide routes one CONNECT. The health of nodes changes only the order of the candidates, of which there are at most limit. It does not allocate.
func Decide(v *View, req *Request, health Health, limit int) (d Decision) {
	dev := &req.Device
	if req.Found && dev.Blocked {
		d.Refusal = Blocked
		return d
	}
	c := v.chooseCluster(req)
	if d.ClusterBy, d.Rule, d.Refusal = c.by, c.rule, c.refusal; d.Refusal != Routed {
		return d
	}
	cv := c.cluster
	d.Cluster, d.Instead = cv.cluster, c.instead
	d.places = dev.Cluster != cv.cluster.ID
	d.Confirm = req.Found && NeedsConfirmation(v.Topology, dev)
	pin, binding := homes(cv.cluster, dev)
	if req.claims && binding != nil {
		d.claim = binding.ID
	}
	if dev.PinStrict && dev.Pin != 0 {
		d.NodeBy = ByPin
		if pin == nil || pin.Address == "" {
			d.Refusal = PinGone
			return d
		}
		d.candidates[0], d.count, d.home = pin, 1, pin
		return d
	}
	d.first = v.chooseFirstHome(req, &c)
	if d.Instead != nil { // the standby is not recorded, and every node is the same to the device
		d.NodeBy = ByRing
		d.orderNodes(cv, nil, nil, req.Hash, health, max(1, min(limit, MaxCandidates)))
		if d.count == 0 {
			d.Refusal = NoNode
		}
		return d
	}
	strays := d.places && dev.Cluster != 0 // a rule leads the device away from the cluster of its record
	switch {
	case pin != nil:
		d.NodeBy, d.home = ByPin, pin
	case c.node != nil && c.node.Address != "" && !c.node.Leaving():
		pin = c.node // first in order
		d.NodeBy, d.home, d.owner = ByRule, pin, pin
		d.binds = req.Keyed && dev.Binding != pin.ID && (strays || !cv.cluster.Spec.NotSticky)
		d.moved = d.binds && strays
	case binding != nil:
		d.NodeBy, d.home = ByBinding, binding
	default:
		d.NodeBy = ByRing
		// Without a record, the policy may choose another cluster next time. So the first choice is recorded whichever node accepts the device.
		once := c.by == ByPolicy && !v.Topology.Settings.Unknown.Lasting()
		d.binds = req.Keyed && (strays || once || !cv.cluster.Spec.NotSticky)
		d.moved = d.binds && (strays || once || v.Evicted(dev) != nil)
	}
	d.orderNodes(cv, pin, binding, req.Hash, health, max(1, min(limit, MaxCandidates)))
	if (d.binds || req.KeyTooLong) && !cv.cluster.Spec.NotSticky {
		d.home = d.owner
	}
	d.binds = d.binds && !req.recordFull
	if d.count == 0 {
		d.Refusal = NoNode
	}
	return d
}

// Places reports whether a binding would be the first record of the device in the cluster.
func (d *Decision) Places() bool { return d.places }

// choice is a cluster with what chose it.
type choice struct {
	cluster *clusterView
	instead *fsm.Cluster // the cluster that was chosen, if cluster is its standby
	node    *fsm.Node    // that the rule names, nil if it names none or one that has left
	rule    *fsm.Rule
	by      By
	refusal Refusal
}

// chooseCluster returns where a device goes: to the cluster that it belongs to, or to the standby of that one. A strict pin holds in any case.
func (v *View) chooseCluster(req *Request) choice {
	c := v.chooseOwnCluster(req)
	if c.cluster != nil && c.cluster.cluster.OnStandby && !(req.Device.PinStrict && req.Device.Pin != 0) {
		if standby := v.standbyOf(c.cluster.cluster); standby != nil {
			c.instead, c.cluster = c.cluster.cluster, standby
		}
	}
	return c
}

func (v *View) standbyOf(c *fsm.Cluster) *clusterView {
	if s := v.Topology.Cluster(c.Spec.Standby); s != nil {
		return v.clusters[s.ID]
	}
	return nil
}

// chooseOwnCluster asks everything that can choose a cluster, in order of precedence. The first one with an answer wins.
func (v *View) chooseOwnCluster(req *Request) (c choice) {
	recorded := req.Found && req.Device.Cluster != 0

	// 1. Assignment: what an operator said about this very device. A pin is one too.
	if recorded && (req.Device.Origin == fsm.OriginAssigned || req.Device.Pin != 0) {
		c.by = ByAssignment
		if req.Device.Origin != fsm.OriginAssigned {
			c.by = ByPlacement
		}
		c.cluster, c.refusal = v.recordedCluster(&req.Device)
		return c
	}

	// 2. Routing rules: what operators said about devices like this one.
	if i := v.matchRule(req); i != noRule {
		c.rule = &v.rules.of.Items[i]
		switch c.rule.Action {
		case fsm.RuleCluster:
			c.by = ByRule
			if c.cluster, c.node = v.targets[i].cluster, v.targets[i].node; c.cluster == nil {
				c.refusal = NoCluster
			}
			return c
		case fsm.RuleRefuse:
			c.by, c.refusal = ByRule, RuleRefuses
			return c
		}
	}

	// 3. Placement: where the device was led when it first connected.
	if recorded {
		c.by = ByPlacement
		c.cluster, c.refusal = v.recordedCluster(&req.Device)
		return c
	}

	// 4. The policy for unknown devices.
	c.by = ByPolicy
	c.cluster, c.refusal = v.applyPolicy(req)
	if c.refusal == UnknownDevice && req.KeyTooLong {
		c.refusal = KeyTooLong // no operator can make this device known
	}
	return c
}

func (v *View) recordedCluster(dev *fsm.Device) (*clusterView, Refusal) {
	if cv := v.clusters[dev.Cluster]; cv != nil {
		return cv, Routed
	}
	return nil, NoCluster
}

// orderNodes fills the list of candidates: first the device's home, then the nodes of the ring. Behind them come nodes that are cooling down or
// stopped. The home keeps its place if it is listed as stopped, because it may already be back. Last come nodes that their cluster does not list, since
// they may have left it and serve devices all alone, nodes that refuse devices because the brokers move them, and draining ones: all of them are better
// than a refusal.
func (d *Decision) orderNodes(cv *clusterView, pin, binding *fsm.Node, hash uint64, health Health, limit int) {
	var later, last [MaxCandidates]*fsm.Node
	var laters, lasts int
	add := func(n *fsm.Node, home bool) {
		switch {
		case n == nil || n.Address == "":
		case n.State == fsm.NodeSuspect, n.State == fsm.NodeEvacuating:
			if lasts < limit {
				last[lasts] = n
				lasts++
			}
		case health.Cooling(n.ID) || !home && n.State != fsm.NodeUp:
			if laters < limit {
				later[laters] = n
				laters++
			}
		case d.count < limit:
			d.candidates[d.count] = n
			d.count++
		}
	}
	add(pin, true)
	if binding != pin {
		add(binding, true)
	}
	if cv.ring != nil {
		cv.ring.walk(hash, func(i int) bool {
			n := cv.nodes[i]
			if d.owner == nil && owns(n) {
				d.owner = n
			}
			if n != nil && n != pin && n != binding {
				add(n, false)
			}
			return d.count < limit
		})
	}
	first := 0
	if cv.ring == nil && len(cv.cluster.Nodes) > 0 {
		first = int(hash % uint64(len(cv.cluster.Nodes))) // spreads devices whose home fails before the ring is built
	}
	for i := 0; i < len(cv.cluster.Nodes) && d.count+laters+lasts < limit; i++ {
		n := &cv.cluster.Nodes[(first+i)%len(cv.cluster.Nodes)]
		if n.Address != "" && n != pin && n != binding && cv.offRing(n.ID) {
			last[lasts] = n
			lasts++
		}
	}
	for _, n := range later[:min(laters, limit-d.count)] {
		d.candidates[d.count] = n
		d.count++
	}
	for _, n := range last[:min(lasts, limit-d.count)] {
		d.candidates[d.count] = n
		d.count++
	}
}
