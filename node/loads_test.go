package node

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// TestFollowLoads counts sessions only while the policy needs that, and says so when the numbers are not known any more.
func TestFollowLoads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rows := tables.New(t, fsm.Policy{Kind: fsm.PolicyWeighted})
		ctx, cancel := context.WithCancel(t.Context())
		var counts, answering atomic.Int32
		answering.Store(2)
		var last atomic.Pointer[map[fsm.ClusterID]int]
		told := func() map[fsm.ClusterID]int {
			if p := last.Load(); p != nil {
				return *p
			}
			return nil
		}
		done := make(chan struct{})
		go func() {
			defer close(done)
			followLoads(ctx, rows.Tables, func(context.Context) (map[fsm.ClusterID]int, int) {
				return map[fsm.ClusterID]int{1: int(counts.Add(1))}, int(answering.Load())
			}, func(sessions map[fsm.ClusterID]int, _ int) { last.Store(&sessions) })
		}()
		synctest.Wait()
		if n := counts.Load(); n != 0 || told() != nil {
			t.Errorf("%d counts under the policy weighted", n)
		}
		rows.Write(&fsm.PutSettings{Unknown: &fsm.Policy{Kind: fsm.PolicyLeastLoaded}})
		synctest.Wait()
		if n := counts.Load(); n != 1 || told()[1] != 1 {
			t.Errorf("%d counts, the last said %v", n, told())
		}
		answering.Store(0)
		sleep.For(ctx, 2*loadPause)
		synctest.Wait()
		if told() != nil {
			t.Errorf("nobody answered, and the gateway was told %v", told())
		}
		rows.Write(&fsm.PutSettings{Unknown: &fsm.Policy{Kind: fsm.PolicyRefuse}})
		sleep.For(ctx, 2*loadPause)
		before := counts.Load()
		sleep.For(ctx, 10*loadPause)
		if n := counts.Load(); n != before {
			t.Errorf("%d counts under the policy refuse", n-before)
		}
		cancel()
		<-done
	})
}
