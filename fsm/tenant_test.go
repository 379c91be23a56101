package fsm

import (
	"fmt"
	"net/netip"
	"testing"
)

func tenantWorld(t *testing.T, rules ...Rule) *world {
	w := populated(t)
	w.must(&RaiseFeatures{Level: FeaturesFourth}, &ReplaceRules{Rules: rules},
		&PutSettings{Unknown: &Policy{Kind: PolicyCluster, Cluster: "west"}})
	return w
}

func toEast(name RuleName, m RuleMatch) Rule {
	return Rule{Name: name, Match: m, Action: RuleCluster, Cluster: "east"}
}

// bindTenant is the binding of the key "sensor" for a connection that a node of west or east accepted.
func (w *world) bindTenant(f TenantFacts, node NodeName) *Bind {
	tenant, cluster := f.Tenant(nil), map[byte]ClusterName{'w': "west", 'e': "east"}[node[0]]
	return &Bind{
		Bindings: []Binding{{Key: "sensor", Cluster: w.cluster(cluster), Node: w.node(cluster, node).ID}},
		ByRule:   f.Rule != "", Tenants: tenant[:],
	}
}

// wantHome checks the node that the record of "sensor" has for a connection, and whether the connection owns the record.
func (w *world) wantHome(f TenantFacts, want NodeName, owns bool) {
	w.tb.Helper()
	d, topo := w.device("sensor"), w.Topology()
	other, _ := topo.Narrow(&d, f.Tenant(nil))
	var got Node
	if c := topo.ClusterByID(d.Cluster); c != nil {
		got, _ = c.Node(d.Binding)
	}
	if got.Name != want || other == owns {
		w.tb.Errorf("%+v: home %q, owns %v; want %q, %v", f, got.Name, !other, want, owns)
	}
}

func TestTenantsKeepTheirHomes(t *testing.T) {
	ip := netip.MustParseAddr
	for name, tc := range map[string]struct {
		match RuleMatch
		a, b  TenantFacts
	}{
		"listener":    {RuleMatch{Listener: "b"}, TenantFacts{Listener: "a"}, TenantFacts{Listener: "b"}},
		"server name": {RuleMatch{ServerName: "b"}, TenantFacts{}, TenantFacts{ServerName: "b"}},
		"protocol":    {RuleMatch{Protocol: 5}, TenantFacts{Protocol: 4}, TenantFacts{Protocol: 5}},
		"user name":   {RuleMatch{Username: "bob"}, TenantFacts{Username: "ana"}, TenantFacts{Username: "bob"}},
		"any user":    {RuleMatch{Username: "*"}, TenantFacts{}, TenantFacts{HasUsername: true}},
		"common name": {RuleMatch{CommonName: "b"}, TenantFacts{CommonName: "a"}, TenantFacts{CommonName: "b"}},
		"IPv4":        {RuleMatch{Source: "10.0.0.2"}, TenantFacts{Source: ip("10.0.0.1")}, TenantFacts{Source: ip("10.0.0.2")}},
		"IPv6":        {RuleMatch{Source: "fd02::/16"}, TenantFacts{Source: ip("fd01::1")}, TenantFacts{Source: ip("fd02::1")}},
	} {
		for _, aFirst := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s, a first %v", name, aFirst), func(t *testing.T) {
				w := tenantWorld(t, toEast("b", tc.match))
				a, b := tc.a, tc.b
				b.Rule = "b"
				if aFirst {
					w.must(w.bindTenant(a, "w2"))
					w.wantHome(b, "", false)
				} else {
					w.must(w.bindTenant(b, "e2"))
					w.wantHome(a, "", false)
				}
				for _, b.Rule = range []RuleName{"b", "renamed", "", "renamed"} {
					if w.must(&ReplaceRules{}); b.Rule != "" {
						w.must(&PutRule{Rule: toEast(b.Rule, tc.match)})
					}
					w.must(w.bindTenant(a, "w2"), w.bindTenant(b, "e2"))
					sound(t, w.Tables)
					w = w.reborn()
					w.wantHome(a, "w2", aFirst)
					w.wantHome(b, "e2", !aFirst)
				}
			})
		}
	}
}

// A new rule takes the record along if the device has changed only in things that the rule does not ask for.
func TestRecordFollowsItsOwnDevice(t *testing.T) {
	old := TenantFacts{Listener: "tls", Username: "token-1", Source: netip.MustParseAddr("10.1.0.1")}
	now := TenantFacts{Listener: "tls", Username: "token-2", Source: netip.MustParseAddr("10.1.9.9"), Rule: "r"}
	for _, m := range []RuleMatch{{ClientID: "s*"}, {Key: "s*"}, {Listener: "tls"}, {Source: "10.1.0.0/16"}} {
		w := tenantWorld(t)
		w.must(w.bindTenant(old, "w1"), &PutRule{Rule: toEast("r", m)}, w.bindTenant(now, "e1"))
		w.wantHome(now, "e1", true)
		w.must(&RemoveRule{Name: "r"})
		w.wantHome(old, "e1", true)
	}
}

func TestRecordWithoutTenant(t *testing.T) {
	a, b := TenantFacts{Listener: "a"}, TenantFacts{Listener: "b", Rule: "b"}
	w := tenantWorld(t, toEast("b", RuleMatch{Listener: "b"}))
	w.bind("sensor", w.cluster("west"), w.node("west", "w1").ID)
	w.must(w.bindTenant(b, "e1"))
	w.wantHome(a, "w1", true)
	w.wantHome(b, "e1", false)

	w.must(&RemoveDevices{Keys: []DeviceKey{"sensor"}})
	w.bind("sensor", w.cluster("east"), w.node("east", "e2").ID)
	w.wantHome(a, "e2", true) // until a device has claimed it
	w.must(w.bindTenant(b, "e2"))
	w.wantHome(b, "e2", true)
	w.wantHome(a, "", false)
}

func TestOperatorsAndTenants(t *testing.T) {
	a, b := TenantFacts{Listener: "a"}, TenantFacts{Listener: "b", Rule: "b"}
	w := tenantWorld(t, toEast("b", RuleMatch{Listener: "b"}))
	w.must(w.bindTenant(a, "w1"), w.bindTenant(b, "e1"), assign("sensor", "west"))
	w.wantHome(a, "w1", true)
	w.wantHome(b, "e1", false)
	w.must(&PutDevices{Changes: []DeviceChange{{Key: "sensor", Blocked: ptr(true)}}})
	d := w.device("sensor")
	if w.Topology().Narrow(&d, b.Tenant(nil)); !d.Blocked {
		t.Error("another listener gets around a block")
	}
	w.must(&RemoveDevices{Keys: []DeviceKey{"sensor"}}, assign("sensor", "west"), w.bindTenant(a, "w1"))
	w.wantHome(b, "w1", true) // an assignment counts more than a rule
}

func TestOtherHomesAreBounded(t *testing.T) {
	w, full := tenantWorld(t), 0
	for i := range MaxOtherHomes + 3 {
		name := fmt.Sprint("e-", i)
		r := toEast(RuleName(name), RuleMatch{Listener: name})
		r.Node = NodeName(name)
		w.must(&UpdateNodes{Cluster: "east", Upsert: up(r.Node)}, &PutRule{Rule: r})
		full += w.must(w.bindTenant(TenantFacts{Listener: name, Rule: r.Name}, r.Node)).Full
	}
	w.must(w.bindTenant(TenantFacts{}, "w1"))
	w.reborn().wantHome(TenantFacts{}, "w1", false)
	if n := w.device("sensor").Others.Len(); n != MaxOtherHomes || full != 3 {
		t.Errorf("%d other homes, %d not recorded", n, full)
	}
}

// A rule on the key is not mistaken for a renamed rule on the user name once it is gone.
func TestRemovedKeyRuleSplitsNoDevice(t *testing.T) {
	w := tenantWorld(t, toEast("other", RuleMatch{Username: "bob"}), toEast("r", RuleMatch{Key: "s*"}))
	w.must(w.bindTenant(TenantFacts{Username: "token-1", Rule: "r", KeyRule: true}, "e1"), &RemoveRule{Name: "r"})
	w.wantHome(TenantFacts{Username: "token-2"}, "e1", true)
}

func TestGoldenTenants(t *testing.T) {
	w := tenantWorld(t, toEast("b", RuleMatch{Listener: "b"}))
	a := w.bindTenant(TenantFacts{
		Listener: "a", ServerName: "mqtt.example.com", Protocol: 5, ClientID: "c", Username: "u", HasUsername: true,
		CommonName: "cn", Source: netip.MustParseAddr("192.0.2.1"),
	}, "w1")
	b := w.bindTenant(TenantFacts{Listener: "b", Source: netip.MustParseAddr("2001:db8::1"), Rule: "b"}, "e1")
	for i, c := range []Command{a, b} {
		if FeaturesOf(c) != FeaturesFourth {
			t.Error("older gateways would ignore the tenant")
		}
		goldenEntry(t, fmt.Sprintf("entry-v1-tenants-%02d-Bind.hex", i+1), c)
		w.must(c)
	}
	if d, _ := goldenSnapshot(t, "snapshot-v3-tenants", w).Device("sensor"); d != w.device("sensor") {
		t.Errorf("the golden tables hold %+v", d)
	}
}
