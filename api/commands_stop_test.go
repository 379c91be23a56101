package api

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// slowCommander accepts a command after a delay, unless its context ends first.
type slowCommander time.Duration

func (c slowCommander) Send(ctx context.Context, _ Target, _ Command) client.CommandResult {
	select {
	case <-time.After(time.Duration(c)):
		return client.CommandResult{Outcome: "accepted"}
	case <-ctx.Done():
		return client.CommandResult{Outcome: "rejected"}
	}
}

func TestStopLetsARunningCommandFinish(t *testing.T) {
	for delay, want := range map[time.Duration]string{2 * time.Second: "accepted", time.Minute: "rejected"} {
		synctest.Test(t, func(t *testing.T) {
			life, stop := context.WithTimeout(t.Context(), time.Second)
			defer stop()
			a := &API{life: life, opts: Options{Commander: slowCommander(delay)}}
			to := Target{Key: "d", Cluster: &fsm.Cluster{Spec: fsm.DefaultSpec()}}
			ctx := context.WithValue(t.Context(), infoKey{}, &requestInfo{})
			got, err := a.sendToTarget(ctx, 0, to, &client.Command{Payload: new("x")})
			if err != nil || got.Body.Outcome != want {
				t.Errorf("a command of %v: %+v, %v; want %s", delay, got, err, want)
			}
		})
	}
}
