package directory

import (
	"runtime"
	"slices"
)

// stepsPerTurn is under a millisecond of work on records, even if they need new memory.
const stepsPerTurn = 96

// turns makes a goroutine yield while it works through millions of records. Go would let it run for 10 to 20 ms, and an
// event loop that waits behind several such goroutines serves no device. The zero value is ready.
type turns struct{ steps uint }

func (t *turns) countStep() {
	if t.steps++; t.steps%stepsPerTurn == 0 {
		runtime.Gosched()
	}
}

// appendInTurns is append for a list that can reach millions of pointers. It copies a full list in pieces; see maxChunk.
func appendInTurns[T any](list []*T, item *T) []*T {
	if len(list) < cap(list) || len(list) <= maxChunk {
		return append(list, item)
	}
	grown := make([]*T, 0, len(list)+len(list)/2)
	for piece := range slices.Chunk(list, maxChunk) {
		grown = append(grown, piece...)
		runtime.Gosched()
	}
	return append(grown, item)
}
