package event

import (
	"slices"
	"testing"
)

func TestManyPostedFunctionsTakeSeveralRounds(t *testing.T) {
	g, err := New(Options{Loops: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer g.Close()
	l, done, rounds := g.loops[0], make(chan struct{}), map[uint32]bool{}
	var order []int
	l.Post(func() {
		for i := range 5 * maxPosted {
			l.Post(func() { order, rounds[l.round] = append(order, i), true })
		}
		l.Post(func() { close(done) })
	})
	<-done
	if len(order) != 5*maxPosted || !slices.IsSorted(order) || len(rounds) != 5 {
		t.Errorf("%d ran in %d rounds; in order: %t", len(order), len(rounds), slices.IsSorted(order))
	}
}
