// Package sleep pauses a goroutine in a way that a context can interrupt, so that background tasks stop promptly.
package sleep

import (
	"context"
	"time"
)

// For waits for d. It returns false if ctx ends first.
func For(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// Round is For for the pause between two rounds of a task that runs all the time. See [UntilRound].
func Round(ctx context.Context, period time.Duration) bool { return For(ctx, UntilRound(period)) }

// UntilRound returns about one period, so that it ends on a full second, or on a multiple of a shorter period. A wake-up
// costs an idle gateway more than the work that follows, and this way its tasks share one.
func UntilRound(period time.Duration) time.Duration {
	now := time.Now()
	return now.Add(period).Round(min(period, time.Second)).Sub(now)
}
