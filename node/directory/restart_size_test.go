package directory

import (
	"strings"
	"testing"
)

func TestLongClientIDGetsItsOwnCall(t *testing.T) {
	list := make([]Departure, 3)
	list[0].ClientID, list[1].ClientID = strings.Repeat("a", 40_000), strings.Repeat("b", 60_000)
	if first, second := countFitting(list), countFitting(list[1:]); first != 1 || second != 1 {
		t.Errorf("calls of %d and %d departures", first, second)
	}
}
