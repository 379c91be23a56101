package ledger

import (
	"context"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

const (
	stallTick = 250 * time.Millisecond
	// stallLimit is the gap between two ticks that shows a frozen process.
	stallLimit = 2 * stallTick
	// catchUpWait bounds the wait for the leader, because publishes must go on without one.
	catchUpWait = 3 * time.Second
)

// stallGuard holds publishes after this process was frozen, until the tables have caught up. A device with a clean
// start fetches nothing from its old broker, so its switch does not wait for a frozen gateway. That gateway wakes with
// messages in its sockets, and would send them to the old broker.
type stallGuard struct {
	mu       sync.Mutex
	ticked   time.Time     // zero while nobody watches
	caughtUp chan struct{} // closed at the next tick; nil while nobody waits
}

// WatchStalls notices freezes of this process until ctx ends. catchUp returns once the tables have everything that was
// acknowledged before the call.
func (f *Fence) WatchStalls(ctx context.Context, catchUp func(context.Context) (uint64, error)) {
	defer f.stalls.noteTick(time.Time{})
	for ctx.Err() == nil {
		if topo := f.tables.Topology(); !topo.CarriesSessions() {
			f.stalls.noteTick(time.Time{})
			_, _ = f.tables.WaitTopology(ctx, topo) // it fails only when ctx ends
			continue
		}
		ticked := time.Now()
		f.stalls.noteTick(ticked)
		if sleep.For(ctx, stallTick) && time.Since(ticked) > stallLimit {
			bounded, cancel := context.WithTimeout(ctx, catchUpWait)
			_, _ = catchUp(bounded)
			cancel()
		}
	}
}

// AwaitTables returns true at once, except after a freeze of this process. It returns false if ctx ends first.
// BeginPublish does the same, but a caller may read the tables earlier.
func (f *Fence) AwaitTables(ctx context.Context) bool { return f == nil || f.stalls.await(ctx) }

func (g *stallGuard) noteTick(at time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ticked = at; g.caughtUp != nil {
		close(g.caughtUp)
		g.caughtUp = nil
	}
}

// await waits for the next tick if that is overdue.
func (g *stallGuard) await(ctx context.Context) bool {
	g.mu.Lock()
	if g.ticked.IsZero() || time.Since(g.ticked) <= stallLimit {
		g.mu.Unlock()
		return true
	}
	if g.caughtUp == nil {
		g.caughtUp = make(chan struct{})
	}
	caughtUp := g.caughtUp
	g.mu.Unlock()
	return awaitClosed(ctx, caughtUp)
}
