package event

import (
	"slices"

	"github.com/turnout-mqtt/turnout/proxy/event/uring"
)

// postBatched is Post for a function that acts like a handler, so that its writes may share a system call with those of
// others. In a storm, many TLS handshakes end in one round, and each then sends a CONNECT to a broker.
func (l *Loop) postBatched(f func()) {
	l.Post(func() { l.batched = append(l.batched, f) })
}

func (l *Loop) runBatched() {
	for part := range slices.Chunk(l.batched, uring.MaxCalls) {
		if l.batch.pays(len(part)) {
			l.batch.begin()
		}
		for _, f := range part {
			f()
		}
		l.batch.end()
	}
	clear(l.batched)
	l.batched = l.batched[:0]
}
