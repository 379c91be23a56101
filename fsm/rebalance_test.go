package fsm

import "testing"

func TestGoldenRebalance(t *testing.T) {
	spec, move := goldenStandby(), goldenMove()
	spec.Capacity, move.PlacedOnly = 5000, true
	for _, c := range []Command{
		&ChangeRebalance{ID: 7, State: RebalanceStopped, Millis: 1, Sessions: 20, Automatic: true, Reason: "they came back"},
		&PutSettings{Rebalance: &RebalanceChange{
			new(true), new(false), new(uint16(900)), new(uint16(0)), new(uint8(90)), true, []string{"witness"},
		}},
		&PutCluster{Name: "west", Spec: spec},
		&StartMove{Spec: move},
	} {
		goldenEntry(t, "entry-v1-rebalance-"+commandName(c)+".hex", c)
		if FeaturesOf(c) != Level7 {
			t.Errorf("%T would reach gateways that do not know it", c)
		}
	}
}

func TestOneRebalanceRunsAtATime(t *testing.T) {
	w, start := populated(t), &ChangeRebalance{State: RebalanceRunning}
	w.must(&RaiseFeatures{Level: Level7}, start)
	first := w.Topology().Rebalance.ID
	if code := w.do(start).Code; code != CodeInUse {
		t.Errorf("a second start: %q", code)
	}
	w.must(&ChangeRebalance{ID: first, State: RebalanceCancelled}, start)
	if code := w.do(&ChangeRebalance{ID: first, State: RebalanceDone}).Code; code != CodeConflict {
		t.Errorf("a late end of the first rebalance: %q", code)
	}
	if r := w.reborn().Topology().Rebalance; r.State != RebalanceRunning {
		t.Errorf("after a restart: %+v", r)
	}
	got := rebased(t, snapshot(t, w.Tables), Rebase{Onto: w.Topology(), Index: w.index + 1})
	if r := got.Topology().Rebalance; r.State == RebalanceRunning {
		t.Errorf("a restored backup closes sessions: %+v", r)
	}
}
