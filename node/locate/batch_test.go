package locate

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/fleet"
)

func TestManyMessagesShareFewSearches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls, running atomic.Int64
		q := NewBatcher(func(_ context.Context, keys []fsm.DeviceKey, ids []fsm.GatewayID) (out []fleet.Whereabouts) {
			defer running.Add(-1)
			if running.Add(1) > maxSearches || calls.Add(1) > 10 || len(keys) > fleet.MaxLocateKeys {
				t.Errorf("call %d has %d keys, and %d run", calls.Load(), len(keys), running.Load())
			}
			time.Sleep(time.Millisecond)
			for _, key := range keys {
				out = append(out, fleet.Whereabouts{At: []fleet.Location{{ClientID: fmt.Sprint(key, ids)}}, Complete: true})
			}
			return out
		})
		var callers sync.WaitGroup
		for i := range 1000 {
			callers.Go(func() {
				key, ids := fsm.DeviceKey(fmt.Sprint(i)), []fsm.GatewayID{"a", "b"}[i%2:]
				if at, complete := q.LocateAt(t.Context(), key, ids); !complete || at[0].ClientID != fmt.Sprint(key, ids) {
					t.Errorf("%s at %v: %v", key, ids, at)
				}
			})
		}
		callers.Wait()
	})
}
