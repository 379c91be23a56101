package fsm

import "testing"

func TestRecordWithoutClusterGivesItsSessionToNoOtherTenant(t *testing.T) {
	ana, bob := TenantFacts{Username: "ana"}, TenantFacts{Username: "bob", Rule: "b"}
	for name, c := range map[string]struct {
		assigned bool // so the record has no fingerprint
		next     TenantFacts
		sources  int
	}{
		"same tenant":    {false, ana, 1},
		"other tenant":   {false, bob, 0},
		"no fingerprint": {true, bob, 0},
	} {
		w := tenantWorld(t, toEast("b", RuleMatch{Username: "bob"}))
		w.separateBrokers("west", "east")
		if c.assigned {
			w.must(assign("sensor", "west"))
		}
		w.must(w.bindTenant(ana, "w1"), w.connect("sensor", "w1", "ana"), assign("sensor", ""))
		for _, when := range []string{"before", "after"} {
			if got := w.SessionSources("sensor", c.next.Tenant(nil), w.place("e1")); len(got) != c.sources {
				t.Errorf("%s, %s the binding: the device fetches from %v", name, when, got)
			}
			w.must(w.bindTenant(c.next, "e1"))
		}
		sound(t, w.Tables)
	}
}
