package channel

import (
	"context"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// For silentTime after a connection has timed out, a broker gets only short attempts, with a pause after each.
const (
	silentTime   = 5 * time.Second
	shortAttempt = 500 * time.Millisecond
	attemptPause = 250 * time.Millisecond
)

// dialBreaker keeps commands from queueing behind a silent broker, and still notices its return as soon as devices do.
type dialBreaker struct {
	mu          sync.Mutex // guards the rest
	silentUntil time.Time
	pausedUntil time.Time
	failure     driver.Result
}

type dialFunc func(context.Context) (mqttSession, driver.Result)

// tryDial calls dial, or returns the last failure during a pause.
func (b *dialBreaker) tryDial(ctx context.Context, dial dialFunc) (mqttSession, driver.Result) {
	begun := time.Now()
	b.mu.Lock()
	silent, paused, r := begun.Before(b.silentUntil), begun.Before(b.pausedUntil), b.failure
	b.mu.Unlock()
	if paused {
		return nil, r
	}
	if silent {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, shortAttempt)
		defer cancel()
	}
	s, r := dial(ctx)
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case s != nil:
		b.silentUntil, b.pausedUntil = time.Time{}, time.Time{}
	case silent:
		b.pausedUntil, b.failure = time.Now().Add(attemptPause), r
	case time.Since(begun) > connectTimeout/2:
		b.silentUntil = time.Now().Add(silentTime)
	}
	return s, r
}
