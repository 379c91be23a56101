package evict

import (
	"context"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/budget"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// endPause is the time between two looks at sessions that are ending.
const endPause = 20 * time.Millisecond

// CloseAll ends all sessions of a gateway that drains or stops, whatever the fleet's rate and stop switch say. It
// closes perSecond in a second, or all at once if that is not positive. It returns when no session is left and coming,
// which may be nil, says that none can begin.
func CloseAll(ctx context.Context, sessions *session.Table, perSecond int, e session.Ending, coming func() bool) error {
	var pacer budget.Pacer
	if perSecond > 0 {
		pacer.Set(time.Now(), float64(perSecond))
	}
	for coming != nil && coming() || sessions.Len() > 0 {
		for s := range sessions.Scan(0, true) {
			for wait := pacer.Wait(time.Now()); wait > 0 && !s.Closing(); wait = pacer.Wait(time.Now()) {
				if !budget.Sleep(ctx, max(wait, minPause)) {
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
