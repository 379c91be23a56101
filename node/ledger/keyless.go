package ledger

import (
	"context"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

// keylessRetry is the time for one attempt at a note, and the pause after a failure.
const keylessRetry = 2 * time.Second

// NoteKeyless records that a node has a persistent session of a device without a key. It never blocks, and retries
// until the tables have the note, because the device may not connect again.
func (l *Ledger) NoteKeyless(node fsm.NodeID) {
	if !l.tables.Topology().LacksKeylessNote(node) {
		return
	}
	if _, writing := l.keyless.LoadOrStore(node, true); writing {
		return
	}
	l.tasks.start(func(ctx context.Context) {
		defer l.keyless.Delete(node)
		for ctx.Err() == nil && l.tables.Topology().LacksKeylessNote(node) {
			attempt, cancel := context.WithTimeout(ctx, keylessRetry)
			_, err := l.writer.o.Peer.Propose(attempt, &fsm.NoteKeyless{Node: node})
			if cancel(); err == nil || !sleep.For(ctx, keylessRetry) {
				return
			}
		}
	})
}
