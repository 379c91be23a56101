package directory

import "runtime"

// stepsPerTurn is about half a millisecond of work on records.
const stepsPerTurn = 256

// turns makes a goroutine yield while it works through millions of records. Go would let it run for 10 to 20 ms, and an
// event loop that waits behind several such goroutines serves no device. The zero value is ready.
type turns struct{ steps uint }

func (t *turns) countStep() {
	if t.steps++; t.steps%stepsPerTurn == 0 {
		runtime.Gosched()
	}
}
