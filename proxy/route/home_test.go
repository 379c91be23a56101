package route

import (
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
)

func TestSessionOfAMovedDeviceHasNoHome(t *testing.T) {
	d := newDeciding(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	first := d.west("a")[0]
	d.AddCluster("east", 1)
	findHome := func() *fsm.Node {
		record, _ := d.Device("a")
		return d.view().Home(d.Topology().Cluster("west").ID, &record, KeyHash([]byte("a")), true)
	}
	d.Assign("a", "west")
	if n := findHome(); n == nil || string(n.Name) != first {
		t.Errorf("after a fallback the home is %v, want %s", n, first)
	}
	d.Assign("a", "east")
	if n := findHome(); n != nil {
		t.Errorf("after a move the device is to return to %s", n.Name)
	}
}

// Two devices have one key. A rule has led the first one to west, and the policy is for the other.
func TestOtherTenantDoesNotInheritTheRecord(t *testing.T) {
	d := newDeciding(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	d.Write(&fsm.RaiseFeatures{Level: fsm.LatestFeatures})
	d.west("pump")
	d.Write(&fsm.PutRule{Rule: fsm.Rule{
		Name: "acme", Match: fsm.RuleMatch{Listener: "acme"}, Action: fsm.RuleCluster, Cluster: "west",
	}})
	connect := func(listener string) (Decision, fsm.Tenant) {
		req := d.request("pump")
		req.Facts.set(factListener, listener, true)
		tenant := d.view().FindTenant(req)
		return Decide(d.view(), req, d.cooling, MaxCandidates), tenant
	}
	first, tenant := connect("acme")
	binding := fsm.Binding{Key: "pump", Cluster: first.Cluster.ID, Node: d.FindNode("west", "w2").ID}
	d.Write(&fsm.Bind{Bindings: []fsm.Binding{binding}, Tenants: tenant[:], ByRule: true})
	if again, _ := connect("acme"); again.NodeBy != ByBinding {
		t.Errorf("the node of the first device is chosen by %s", again.NodeBy)
	}
	if other, _ := connect("public"); other.Refusal != UnknownDevice {
		t.Errorf("the other device: refusal %q, cluster by %s", other.Refusal, other.ClusterBy)
	}
}
