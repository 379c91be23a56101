package directory

import (
	"slices"
	"testing"
)

func TestAppendInTurnsKeepsTheList(t *testing.T) {
	var got, want []*int
	for i := range 10 * maxChunk {
		got, want = appendInTurns(got, &i), append(want, &i)
	}
	if !slices.Equal(got, want) {
		t.Error("the list differs from that of append")
	}
}
