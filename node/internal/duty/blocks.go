package duty

import (
	"context"
	"log/slog"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

const blocksPerCommand = 1000

// Blocks removes timed blocks from the device records when they are over.
type Blocks struct {
	Tables   *fsm.Tables
	Proposer Proposer
	Logger   *slog.Logger
}

// Lead runs until ctx ends. It sleeps while no block has an end.
func (b *Blocks) Lead(ctx context.Context) {
	for ctx.Err() == nil && b.Tables.WaitTimedBlocks(ctx) == nil {
		now := fsm.UnixTime(time.Now().Unix())
		if keys := b.Tables.ListOverdueBlocks(now, blocksPerCommand); len(keys) > 0 {
			res, err := proposeWithTimeout(ctx, b.Proposer, &fsm.EndBlocks{Keys: keys, Now: now})
			if err == nil && res.Err() == nil {
				b.Logger.Info("timed blocks ended", "devices", len(keys), "example", string(keys[0]))
				continue
			}
		}
		sleep.For(ctx, time.Second)
	}
}
