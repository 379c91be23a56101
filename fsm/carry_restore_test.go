package fsm

import (
	"slices"
	"testing"
)

func (w *world) restoreWithSessions(t *testing.T, backup []byte) *Tables {
	got := rebased(t, backup, Rebase{Onto: w.Topology(), Index: w.Index() + 1, Sessions: w.Tables})
	sound(t, got)
	return got
}

func TestRestoreKeepsTheRunningSessions(t *testing.T) {
	w := carrying(t, 2, "west", "east")
	w.must(w.connect("d0", "w1", "old"), w.connect("d1", "w1", "waits"), w.batch("d0", "d1"))
	backup := snapshot(t, w.Tables)
	w.must(w.connect("d0", "e1", "new"), &RemoveDevices{Keys: []DeviceKey{"d1"}})
	w.finish("d0", "w1", CarryDone)

	got := w.restoreWithSessions(t, backup)
	for _, want := range []struct {
		key    DeviceKey
		node   NodeName
		filter string
	}{{"d0", "e1", "new"}, {"d1", "w1", "waits"}} {
		at, _ := got.SessionPlace(want.key, false)
		list, complete := got.Subscriptions(SessionOwner{Key: want.key})
		if at != w.place(want.node) || !complete || !slices.Equal(list, []Subscription{{want.filter, 1, 0}}) {
			t.Errorf("the session is at %v with %v (complete %v), want %v", at, list, complete, want)
		}
	}
}

func TestRestoreTakesNoSessionOfAnotherTenant(t *testing.T) {
	w := tenantWorld(t, toEast("b", RuleMatch{Username: "bob"}))
	w.separateBrokers("west", "east")
	w.must(w.bindTenant(TenantFacts{Username: "ana"}, "w1"), w.connect("sensor", "w1", "ana"))
	backup := snapshot(t, w.Tables)
	w.must(&RemoveDevices{Keys: []DeviceKey{"sensor"}})
	w.must(w.bindTenant(TenantFacts{Username: "bob", Rule: "b"}, "e1"), w.connect("sensor", "e1", "bob"))
	if at, _ := w.restoreWithSessions(t, backup).SessionPlace("sensor", false); at != w.place("w1") {
		t.Fatalf("ana's messages go to %v", at)
	}
}
