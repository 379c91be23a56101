package checker

import (
	"slices"
	"testing"

	"github.com/turnout-mqtt/turnout/test/chaos/history"
)

func TestUpgradesAreJudged(t *testing.T) {
	keep := func(s *story) { s.message(75_000, "u", 1, s.connect(65_000, "u", 1, "gw-2", "blue-1"), 1) }
	lose := func(s *story) { keep(s); s.lost(65_000, 70_500, "v", 1, "gw-2", "blue-1") }
	for name, c := range map[string]struct {
		tell  func(*story)
		wrong bool
	}{
		"a session goes on":     {keep, false},
		"no session was there":  {func(*story) {}, true},
		"a session breaks":      {lose, true},
		"a move ends a session": {func(s *story) { lose(s); s.steer(70_100, "v", history.ByMove, "red", 0) }, false},
		"a partition is no excuse": {
			func(s *story) { lose(s); s.fault(69_000, 72_000, 73_000, 5, "gw-2", true, history.Peers) }, true,
		},
	} {
		s := good()
		s.fault(70_000, 71_000, 71_500, 4, "gw-2", true, history.HandOver)
		c.tell(s)
		if got := violated(s.judged()); slices.Contains(got, "upgrades disconnect nobody") != c.wrong {
			t.Errorf("%s: violated %q", name, got)
		}
	}
}
