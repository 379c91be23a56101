package evict

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/session"
)

func TestStopSpreadsSessionsOverItsTime(t *testing.T) {
	for rate, want := range map[int]int{10: 100, 250: 250} {
		synctest.Test(t, func(t *testing.T) {
			c := newClosings(t)
			for range 1800 {
				c.connect("", "w1")
			}
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			defer cancel()
			if err := CloseAllInTime(ctx, c.Sessions, rate, session.Ending{}, nil); err != nil {
				t.Fatalf("rate %d: %d sessions are left to be cut", rate, c.Sessions.Len())
			}
			var bySecond [20]int
			for _, e := range c.ended {
				bySecond[e.after/time.Second]++
			}
			for _, n := range bySecond[:1800/want] {
				if n < want*9/10 || n > want*11/10 {
					t.Fatalf("rate %d: closed %v by second, want %d in each", rate, bySecond, want)
				}
			}
		})
	}
}
