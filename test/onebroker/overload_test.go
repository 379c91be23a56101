package onebroker

import "testing"

func TestOnlyAnEarlierOverloadRepeatsAPlay(t *testing.T) {
	for name, tc := range map[string]struct {
		second int   // of the overload in round 2, whose steps end at second 10; 0: none
		faults []int // their rounds
		want   bool
	}{
		"no overload":                  {0, []int{2}, false},
		"during the steps":             {5, []int{2}, true},
		"while Turnout catches up":     {11, []int{2}, true},
		"while the failed round waits": {50, []int{2}, false},
		"in the round before":          {50, []int{3}, true},
		"in a later round":             {5, []int{1}, false},
		"after one of two faults":      {5, []int{1, 2}, false},
		"before the play broke off":    {50, nil, true},
	} {
		s := newSide(&History{}, nil)
		s.round, s.stepsEnded = 2, at(2, 10)
		s.record.Outages = []*Outage{{Step: Step{Do: KillGateway}}}
		if tc.second > 0 {
			s.noteOverload(at(2, tc.second), at(2, tc.second+1))
		}
		var faults []Difference
		for _, round := range tc.faults {
			faults = append(faults, Difference{Kind: Lost, Round: round})
		}
		if got := s.record.mayBlameOverload(faults); got != tc.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
