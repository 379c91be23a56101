package fsm

import (
	"net/netip"
	"testing"
)

// withOldRecord returns tables at level 6 with a rule, and a record of "sensor" at w2 that has no fingerprint.
func withOldRecord(t *testing.T, m RuleMatch) *world {
	w := tenantWorld(t, toEast("b", m))
	w.bind("sensor", w.cluster("west"), w.node("west", "w2").ID)
	return w
}

func TestOldRecordFollowsItsDevice(t *testing.T) {
	first := TenantFacts{Listener: "a", Username: "ana", Source: netip.MustParseAddr("10.0.0.1")}
	ruled := TenantFacts{Listener: "b", Username: "bob", Source: netip.MustParseAddr("10.0.0.2"), Rule: "b"}
	level7 := &RaiseFeatures{Level: Level7}
	for name, history := range map[string]func(*world) *world{
		"rule after the upgrade": func(w *world) *world {
			w.must(level7, w.bindTenant(ruled, "e1"))
			return w
		},
		"split before the upgrade": func(w *world) *world {
			w.must(w.bindTenant(ruled, "e1"))
			w.wantHome(ruled, "e1", false) // as older gateways apply it
			w.must(level7)
			return w
		},
		"split in a backup": func(w *world) *world {
			w.must(w.bindTenant(ruled, "e1"))
			backup := snapshot(t, w.Tables)
			w.must(level7)
			tables := rebased(t, backup, Rebase{Onto: w.Topology(), Index: w.Index() + 1})
			return &world{tb: w.tb, Tables: tables, index: tables.Index()}
		},
	} {
		t.Run(name, func(t *testing.T) {
			for _, m := range []RuleMatch{{Username: "bob"}, {Source: "10.0.0.2"}, {Listener: "b"}} {
				w := history(withOldRecord(t, m))
				sound(t, w.Tables)
				w = w.reborn()
				w.wantHome(ruled, "e1", true)
				if w.device("sensor").Others.Shared() {
					t.Errorf("%+v: the device is another tenant of itself", m)
				}

				// It was a second tenant after all. The first one has kept its node, and gets its record back.
				w.wantHome(first, "w2", false)
				w.must(w.bindTenant(first, "w2"), w.bindTenant(ruled, "e1"))
				sound(t, w.Tables)
				w.wantHome(first, "w2", true)
				w.wantHome(ruled, "e1", false)
			}
		})
	}
}

func TestUpgradeKeepsKnownTenantsApart(t *testing.T) {
	a, b := TenantFacts{Listener: "a"}, TenantFacts{Listener: "b", Rule: "b"}
	w := withOldRecord(t, RuleMatch{Listener: "b"})
	w.must(w.bindTenant(b, "e1"), w.bindTenant(a, "w2"), &RaiseFeatures{Level: Level7}, w.bindTenant(b, "e1"))
	w.wantHome(a, "w2", true)
	w.wantHome(b, "e1", false)
}

func TestUnclaimedHomeDoesNotOverrideAnAssignment(t *testing.T) {
	a, b := TenantFacts{Listener: "a"}, TenantFacts{Listener: "b", Rule: "b"}
	w := withOldRecord(t, RuleMatch{Listener: "b"})
	w.must(&RaiseFeatures{Level: Level7}, w.bindTenant(b, "e1"), assign("sensor", "east"))
	w.wantHome(a, "e1", true)
}
