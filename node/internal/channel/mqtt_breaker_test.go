package channel

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

func TestSilentBrokerIsUsedAsSoonAsItReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b dialBreaker
		dials := 0
		for range 100 {
			_, r := b.tryDial(t.Context(), func(ctx context.Context) (mqttSession, driver.Result) {
				dials++
				ctx, cancel := context.WithTimeout(ctx, connectTimeout)
				defer cancel()
				<-ctx.Done()
				return nil, driver.RejectUnreachable(ctx.Err())
			})
			if !isUnreachable(r) {
				t.Fatalf("result %+v", r)
			}
		}
		if dials != 2 {
			t.Errorf("%d of 100 commands waited for the broker", dials)
		}
		time.Sleep(attemptPause)
		answer := func(context.Context) (mqttSession, driver.Result) { return &session3{}, driver.Result{} }
		if s, r := b.tryDial(t.Context(), answer); s == nil {
			t.Errorf("the broker is back: %+v", r)
		}
	})
}
