package budget

import (
	"context"
	"time"

	"golang.org/x/time/rate"
)

// Pacer tells a single goroutine when it may do the next thing. The zero value never makes it wait.
type Pacer struct{ limiter *rate.Limiter }

// Set changes the rate; what was spent stays spent. At high rates up to a fiftieth of a second's worth may happen at once.
func (p *Pacer) Set(now time.Time, perSecond float64) {
	burst := max(1, int(perSecond/50))
	switch {
	case p.limiter == nil:
		p.limiter = rate.NewLimiter(rate.Limit(perSecond), burst)
	case p.limiter.Limit() != rate.Limit(perSecond):
		p.limiter.SetLimitAt(now, rate.Limit(perSecond))
		p.limiter.SetBurstAt(now, burst)
	}
}

// Wait returns the time until the next thing may happen, 0 for now.
func (p *Pacer) Wait(now time.Time) time.Duration {
	if p.limiter == nil {
		return 0
	}
	missing := oneToken - p.limiter.TokensAt(now)
	if missing <= 0 {
		return 0
	}
	return time.Duration(missing/float64(p.limiter.Limit())*float64(time.Second)) + 1 // rounded up, or the caller would have to wait again
}

// Take notes that one thing happened.
func (p *Pacer) Take(now time.Time) {
	if p.limiter != nil {
		p.limiter.ReserveN(now, 1) // AllowN would refuse when rounding leaves slightly less than one token
	}
}

// Sleep waits for d. It returns false when ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-timer.C:
		return true
	}
}
