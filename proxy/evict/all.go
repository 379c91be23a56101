package evict

import (
	"context"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/budget"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// endPause is the time between two looks at sessions that are ending.
const endPause = 20 * time.Millisecond

// maxReserve bounds the time before a deadline that is left for the last sessions to end.
const maxReserve = 5 * time.Second

// CloseAll ends all sessions of a gateway that drains or stops, whatever the fleet's rate and stop switch say. It
// closes perSecond in a second, or all at once if that is not positive. It returns when no session is left and coming,
// which may be nil, says that none can begin.
func CloseAll(ctx context.Context, sessions *session.Table, perSecond int, e session.Ending, coming func() bool) error {
	return closePaced(ctx, sessions, func(int) float64 { return float64(perSecond) }, e, coming)
}

// CloseAllInTime is CloseAll, but closes faster if that is needed to finish before the deadline of ctx. Otherwise the
// rest would be cut at once, and all those devices would reconnect in the same moment.
func CloseAllInTime(ctx context.Context, sessions *session.Table, perSecond int, e session.Ending, coming func() bool) error {
	end, limited := ctx.Deadline()
	if !limited || perSecond <= 0 {
		return CloseAll(ctx, sessions, perSecond, e, coming)
	}
	end = end.Add(-min(maxReserve, time.Until(end)/10))
	return closePaced(ctx, sessions, func(left int) float64 {
		return max(float64(perSecond), float64(left)/max(time.Until(end), endPause).Seconds())
	}, e, coming)
}

// closePaced asks for the rate before each session, with the number of those that are left, so it makes up for delays.
func closePaced(
	ctx context.Context, sessions *session.Table, rate func(left int) float64, e session.Ending, coming func() bool,
) error {
	var pacer budget.Pacer
	for coming != nil && coming() || sessions.Len() > 0 {
		left := sessions.Len()
		for s := range sessions.Scan(0, true) {
			if perSecond := rate(min(left, sessions.Len())); perSecond > 0 {
				pacer.Set(time.Now(), perSecond)
			}
			left--
			for wait := pacer.Wait(time.Now()); wait > 0 && !s.Closing(); wait = pacer.Wait(time.Now()) {
				if !budget.Sleep(ctx, max(wait, minPause)) {
					return ctx.Err()
				}
			}
			for s.IsLoopBehind() { // more endings would only delay the loop's other work
				if !budget.Sleep(ctx, time.Millisecond) {
					return ctx.Err()
				}
			}
			if s.Close(&e) {
				pacer.Take(time.Now())
			}
		}
		if !budget.Sleep(ctx, endPause) {
			return ctx.Err()
		}
	}
	return nil
}
