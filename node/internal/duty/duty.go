// Package duty holds periodic work that only the Raft leader does: [Expiry] removes the bindings of devices that stay
// away, [Sets] watches the table of subscription sets, and [Backups] writes scheduled backups.
// The command line uses the same functions to write and verify backup files.
//
// Each Lead method runs until its context ends, which happens when the gateway loses leadership. It then clears its
// alarm, because the next leader judges for itself.
package duty

import (
	"context"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

const proposeTimeout = 10 * time.Second

// Proposer writes a command into the replicated tables and waits until the local tables have it.
type Proposer interface {
	Propose(ctx context.Context, cmd fsm.Command) (fsm.Result, error)
}

func proposeWithTimeout(ctx context.Context, p Proposer, cmd fsm.Command) (fsm.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	return p.Propose(ctx, cmd)
}
