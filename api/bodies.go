package api

import (
	"errors"
	"io"
	"net/http"
	"sync/atomic"

	"github.com/turnout-mqtt/turnout/api/client"
)

const (
	// maxBodies bounds the JSON bodies that are in memory at once, in bytes. With everything that is made of them they take about eight times as much.
	maxBodies = 8 << 20
	// freeBody is how much of each body does not count, so that ordinary requests get through beside large ones.
	freeBody = 4 << 10
)

// errBodies says that there is no room for more of a body.
var errBodies = errors.New("too many large bodies at once")

// bodyBudget counts the bytes of JSON bodies that are in memory. Its zero value is ready.
type bodyBudget struct{ used atomic.Int64 }

// countedBody takes what it reads out of the budget, as it comes: who only announces a large body keeps nobody else out.
type countedBody struct {
	io.Reader
	budget *bodyBudget
	memory *uploadMemory
	limit  int64 // of the budget
	read   int64
	taken  int64
}

// Read implements io.Reader. It fails with errBodies when the budget is used up.
func (b *countedBody) Read(p []byte) (int, error) {
	n, err := b.Reader.Read(p)
	b.read += int64(n)
	if more := b.read - freeBody - b.taken; more > 0 {
		b.taken += more
		if b.budget.used.Add(more) > b.limit || !b.memory.reserve(bodyFactor*more) {
			return n, errBodies
		}
	}
	return n, err
}

// release gives everything back. The caller has let go of the body and of what was made of it.
func (b *countedBody) release() {
	b.budget.used.Add(-b.taken)
	b.taken = 0
	b.memory.release()
}

func tooManyBodies() *problem {
	return newProblem(http.StatusServiceUnavailable, client.CodeOverloaded, "too many large requests at once").with("Retry-After", "1")
}
