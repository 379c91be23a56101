package route

import (
	"errors"
	"fmt"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// ExplainRequest asks where a device would go now. It names the device by its key or by the content of its CONNECT.
type ExplainRequest struct {
	Key     fsm.DeviceKey
	Connect *SyntheticConnect // if set, Key is ignored
	From    KnownOrigin
}

// SyntheticConnect is the part of a CONNECT that routing looks at. A nil field is absent from the packet.
type SyntheticConnect struct {
	ClientID string
	Username *string
	Password *string
	// Certificate belongs to the connection and not to the packet.
	Certificate Certificate
}

// Explanation is a decision with its reasons. It never contains a password.
type Explanation struct {
	Index     uint64          // Raft index of the topology behind the decision
	Key       fsm.DeviceKey   // empty: the device would be routed, but not recorded
	Refused   Refusal         // empty: the device is routed
	Cluster   fsm.ClusterName // empty when none was chosen
	ClusterBy string          // assignment, rule, placement, policy or none
	NodeBy    string          // pin, rule, binding, ring or none
	Rule      fsm.RuleName    // the routing rule that matches; empty: none, or none was asked
	Skipped   []SkippedRule   // rules ahead of it, or all if none matches
	// Candidates are the nodes in the order in which this gateway would try them now.
	Candidates []ExplainedNode
	// Records is whether a success would be recorded as a binding to the node that accepts the device.
	Records bool
	// Steps tell the same in sentences, in the order of the decision.
	Steps []string
}

// ExplainedNode is one candidate.
type ExplainedNode struct {
	ID       fsm.NodeID
	Name     fsm.NodeName
	Address  string
	State    fsm.NodeState
	Draining bool
	Cooling  bool   // did not answer this gateway lately
	By       string // why it is on the list: pin, rule, binding or ring
	Problem  string // why this gateway could not use it for the last device; empty if it could
}

// Gateway is what an explanation needs to know about the gateway that gives it.
type Gateway struct {
	Device   func(fsm.DeviceKey) (fsm.Device, bool) // the record of a device
	MayPlace func() bool                            // the tables are complete, so a device without a record is new
	Full     func(*fsm.Cluster) bool                // the cluster has reached its MaxDevices
	Health   Health
	Problem  func(fsm.NodeID) string                     // why the last device could not use a node; nil: nothing is known
	Limit    int                                         // largest number of candidates
	Random   uint64                                      // hash for a device without a key
	Choose   func(*View, fsm.DeviceKey, *Request) Choice // for a request that is left to a choice; nil: nothing is chosen
}

// Explain makes the same decision as [Decide] and says why.
func Explain(v *View, ask ExplainRequest, g Gateway) Explanation {
	e := Explanation{Index: v.Topology.Index, Key: ask.Key, ClusterBy: ByNone.String(), NodeBy: ByNone.String()}
	req := Request{Keyed: e.Key != "", Hash: g.Random}
	if req.Keyed {
		req.Hash = KeyHash([]byte(e.Key))
	}
	facts, _ := recordFacts(v.Identity, e.Key)
	var noKey error // why the CONNECT has no device key
	if c := ask.Connect; c != nil {
		if v.Identity == nil {
			e.refuse(NotReady, "The tables hold no identity template yet, so this gateway refuses every device.")
			return e
		}
		var key []byte
		key, req, noKey = v.Identity.Request(nil, c.packet(), c.Certificate, v.Topology.Settings.Secret, g.Random)
		facts.Describe(c.packet(), key, c.Certificate, Origin{})
		facts.forgetOrigin()
		e.Key = fsm.DeviceKey(key)
		if noKey == nil {
			e.step("The identity template %q gives the device key %q.", v.Identity.String(), shorten(e.Key))
		}
	}
	facts.learn(ask.From)
	req.Facts = &facts
	switch {
	case req.KeyTooLong:
		e.step("The identity template gives a device key of more than %d bytes: the gateway routes the device by its client identifier and records nothing.", fsm.MaxKeyBytes)
	case errors.Is(noKey, ErrOddCommonName):
		e.step("The common name of the certificate is too long for a device key or has control characters: the gateway routes the device by its client identifier and records nothing.")
	case noKey != nil:
		e.step("The identity template gives a device key that is not UTF-8 text: the gateway routes the device by its client identifier and records nothing.")
	case !req.Keyed:
		e.step("The key is empty: the gateway uses a random hash for this connection and records nothing.")
	}
	req.Device, req.Found = g.Device(e.Key)
	v.FindTenant(&req)
	if req.Keyed && !req.Found && !g.MayPlace() {
		e.refuse(NotReady, "There is no record of this device, but the tables of this gateway have not caught up since its start.")
		return e
	}
	if g.Choose != nil && v.LeftToChoice(&req) {
		req.Choice = g.Choose(v, e.Key, &req)
	}
	d := Decide(v, &req, g.Health, g.Limit)
	e.tellRecorded(&req)
	e.tellRules(v, &req, &d)
	e.tellCluster(v, &req, &d)
	if d.Cluster != nil {
		e.Cluster, e.ClusterBy, e.NodeBy = d.Cluster.Name, d.ClusterBy.String(), d.NodeBy.String()
		e.Records = d.binds && d.Refusal == Routed && !(d.places && g.Full(d.Cluster))
		e.tellHome(v, &req, &d)
	}
	if d.Refusal != Routed {
		e.tellRefusal(d.Refusal)
		return e
	}
	e.tellCandidates(&g, &req, &d)
	e.tellRecord(&req, &d)
	return e
}

func (c *SyntheticConnect) packet() *mqtt.Connect {
	p := &mqtt.Connect{Version: mqtt.V5, ClientID: []byte(c.ClientID)}
	if c.Username != nil {
		p.HasUsername, p.Username = true, []byte(*c.Username)
	}
	if c.Password != nil {
		p.HasPassword, p.Password = true, []byte(*c.Password)
	}
	return p
}

// shorten cuts text that a device supplied.
func shorten(k fsm.DeviceKey) string {
	const maxShown = 64
	if len(k) > maxShown {
		return string(k[:maxShown]) + "..."
	}
	return string(k)
}

func (e *Explanation) step(format string, args ...any) {
	e.Steps = append(e.Steps, fmt.Sprintf(format, args...))
}

func (e *Explanation) refuse(r Refusal, format string, args ...any) {
	e.Refused = r
	e.step(format, args...)
}

func (e *Explanation) tellRecorded(req *Request) {
	switch {
	case !req.Keyed:
	case !req.Found:
		e.step("There is no record of this device.")
	case req.Device.Blocked:
		e.step("The record of this device says that it is blocked.")
	case req.otherTenant:
		e.step("By what is known here, the routing rules tell this connection apart from the first device with its key. Each has its own home.")
	case req.Device.Cluster == 0:
		e.step("The record of this device names no cluster.")
	}
}

func (e *Explanation) tellCluster(v *View, req *Request, d *Decision) {
	name := ""
	if d.Cluster != nil {
		name = string(d.Cluster.Name)
	}
	if d.Instead != nil {
		name = string(d.Instead.Name)
	}
	switch d.ClusterBy {
	case ByAssignment:
		e.step("An operator assigned it to the cluster %q.", name)
	case ByRule:
		if d.Cluster != nil {
			e.step("That rule leads it to the cluster %q.", name)
		}
	case ByPlacement:
		e.step("Its record names the cluster %q.", name)
	case ByPolicy:
		p := v.Topology.Settings.Unknown
		switch p.Kind {
		case fsm.PolicyCluster:
			e.step("The policy for unknown devices sends all of them to the cluster %q.", string(p.Cluster))
		case fsm.PolicyWeighted:
			e.step("The policy for unknown devices spreads them over %d clusters by weight; the hash chooses %q.", len(v.weighted), name)
		case fsm.PolicyLeastLoaded:
			e.tellLeastLoaded(req, name)
		case fsm.PolicyAsk:
			e.tellAsked(&p, req, name)
		default:
			e.step("The policy for unknown devices refuses them.")
		}
	}
}

func (e *Explanation) tellHome(v *View, req *Request, d *Decision) {
	if d.Instead != nil {
		e.step("No node of the cluster %q has answered for a while, so its standby %q takes the device for now. Its record stays as it is.", string(d.Instead.Name), string(d.Cluster.Name))
		return
	}
	if old := v.Topology.ClusterByID(req.Device.Cluster); d.places && old != nil {
		e.step("Its record names the cluster %q, which changes when it connects.", string(old.Name))
	} else {
		e.tellHomes(req, d)
	}
	switch {
	case d.NodeBy == ByRule:
		e.step("The rule names the node %q.", string(d.home.Name))
	case d.NodeBy == ByRing && d.Rule != nil && d.Rule.Node != "":
		e.step("The rule names the node %q, which has left the cluster or takes no new devices, and is ignored.", string(d.Rule.Node))
		fallthrough
	case d.NodeBy == ByRing:
		e.step("The device has no home node, so the hash ring of the cluster gives the order.")
	}
}

// tellHomes says what the pin and the binding of the record mean.
func (e *Explanation) tellHomes(req *Request, d *Decision) {
	for _, h := range []struct {
		what string
		id   fsm.NodeID
	}{{"pin", req.Device.Pin}, {"binding", req.Device.Binding}} {
		if h.id == 0 {
			continue
		}
		switch n := member(d.Cluster, h.id); {
		case d.Cluster.Spec.NotSticky && h.what == "binding":
			e.step("The cluster is not sticky, so the device's earlier binding is ignored.")
		case n == nil:
			e.step("Its %s names a node that has left the cluster, and is ignored.", h.what)
		case n.Draining && h.what == "binding":
			e.step("Its binding names the node %q, which is draining: the binding will be replaced.", string(n.Name))
		case n.State == fsm.NodeEvacuating && h.what == "binding":
			e.step("Its binding names the node %q, from which the brokers are moving devices away: the binding will be replaced.", string(n.Name))
		case n.Draining:
			e.step("Its pin names the node %q and holds although that node is draining.", string(n.Name))
		default:
			e.step("Its %s names the node %q.", h.what, string(n.Name))
		}
	}
}

func (e *Explanation) tellRefusal(r Refusal) {
	switch r {
	case Blocked:
		e.refuse(r, "The gateway refuses blocked devices.")
	case RuleRefuses:
		e.refuse(r, "That rule refuses the device.")
	case UnknownDevice, KeyTooLong:
		e.refuse(r, "The gateway refuses the device, because nothing gives it a cluster.")
	case NoCluster:
		e.refuse(r, "That cluster does not exist, or no cluster takes new devices.")
	case PinGone:
		e.refuse(r, "The pin is strict, and its node has left the cluster or has no address.")
	case RegistryRefused, RegistryLater, RegistryFailed:
		e.refuse(r, "The gateway refuses the device.")
	default:
		e.refuse(r, "The cluster has no node with an address.")
	}
}

func (e *Explanation) tellCandidates(g *Gateway, req *Request, d *Decision) {
	pin, binding := homes(d.Cluster, &req.Device)
	for i, n := range d.Candidates() {
		x := ExplainedNode{ID: n.ID, Name: n.Name, Address: n.Address, State: n.State, Draining: n.Draining, Cooling: g.Health.Cooling(n.ID), By: ByRing.String()}
		switch {
		case n == pin:
			x.By = ByPin.String()
		case d.NodeBy == ByRule && n == d.owner:
			x.By = ByRule.String()
		case n == binding:
			x.By = ByBinding.String()
		}
		if g.Problem != nil {
			x.Problem = g.Problem(n.ID)
		}
		e.Candidates = append(e.Candidates, x)
		note := ""
		switch {
		case x.Cooling && x.Problem != "":
			note = "; it did not answer this gateway lately: " + x.Problem
		case x.Cooling:
			note = "; it did not answer this gateway lately"
		case x.Problem != "":
			note = "; the last device could not use it: " + x.Problem
		case x.Draining:
			note = "; it is draining"
		case x.State != fsm.NodeUp:
			note = "; discovery reports it as " + x.State.String()
		}
		e.step("Try %d: the node %q at %s%s.", i+1, string(n.Name), n.Address, note)
	}
}

// tellRecord says whether a success is recorded.
func (e *Explanation) tellRecord(req *Request, d *Decision) {
	switch {
	case d.Instead != nil: // tellHome says so
	case req.Device.PinStrict && d.NodeBy == ByPin:
		e.step("The pin is strict: no other node is tried.")
	case req.recordFull:
		e.step("Nothing is recorded: the record of this key has no room for another tenant.")
	case d.Cluster.Spec.NotSticky && !d.binds:
		e.step("Nothing is recorded: the cluster is not sticky, and the ring decides each time.")
	case d.binds && !e.Records:
		e.step("Nothing is recorded: the cluster has reached its limit of %d devices. The ring still leads the device to the same node each time.", d.Cluster.Spec.MaxDevices)
	case d.binds && !d.moved && d.places && d.Cluster.Spec.NewDevicesPerSecond > 0:
		e.step("The first node of the ring is recorded as its binding once it accepts the device, unless more than %d new devices come in that second.", d.Cluster.Spec.NewDevicesPerSecond)
	case d.moved:
		e.step("The node that accepts the device is recorded as its binding.")
	case d.binds && d.NodeBy == ByRule:
		e.step("That node is recorded as its binding once it accepts the device.")
	case d.binds:
		e.step("The first node of the ring is recorded as its binding once it accepts the device. Another node is not recorded.")
	case req.Keyed:
		e.step("Its record does not change: if another node serves the device meanwhile, it still returns to its home node.")
	}
}
