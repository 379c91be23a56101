package rpc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// TestEach: the number of gateways that are asked at a time has a limit, and those that fail are missing, in order.
func TestEach(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ids, want []fsm.GatewayID
		for n := range 3*MaxAtOnce + 1 {
			ids = append(ids, fsm.GatewayID(fmt.Sprintf("gw-%03d", n)))
			if n%5 == 0 {
				want = append(want, ids[n])
			}
		}
		var mu sync.Mutex
		asked, largest := 0, 0
		count := func(change int) {
			mu.Lock()
			defer mu.Unlock()
			asked += change
			largest = max(largest, asked)
		}
		missing := Each(t.Context(), ids, func(_ context.Context, id fsm.GatewayID) error {
			count(1)
			time.Sleep(time.Second)
			count(-1)
			if slices.Contains(want, id) {
				return fsm.ErrUnknown
			}
			return nil
		})
		if !slices.Equal(missing, want) || largest != MaxAtOnce {
			t.Errorf("missing %q, %d asked at a time", missing, largest)
		}
	})
}

// muxes is a fleet in memory. A gateway without a Mux never answers.
type muxes map[fsm.GatewayID]Mux

func (m muxes) Ask(ctx context.Context, id fsm.GatewayID, call string, request []byte) ([]byte, error) {
	if m[id] == nil {
		<-ctx.Done()
		return nil, fsm.ErrUnknown
	}
	return m[id][call](ctx, request)
}

func TestFailuresAreNotEmptyAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		double := Method[int, []int]{Name: "double"}
		fleet := muxes{"good": {}, "refusing": {}, "garbled": {}, "other-request": {}, "too-long": {}}
		double.Serve(fleet["good"], func(_ context.Context, n int) ([]int, error) { return []int{n, n}, nil })
		double.Serve(fleet["refusing"], func(context.Context, int) ([]int, error) { return nil, fsm.ErrUnsupported })
		double.Serve(fleet["too-long"], func(context.Context, int) ([]int, error) { return make([]int, MaxItems+1), nil })
		fleet["garbled"][double.Name] = func(context.Context, []byte) ([]byte, error) { return []byte{0x82, 1, 0x61, 'x'}, nil }
		Method[string, None]{Name: double.Name}.Serve(fleet["other-request"], nil)

		ids := []fsm.GatewayID{"frozen", "garbled", "good", "other-request", "refusing", "too-long"}
		all := double.AskEach(t.Context(), fleet, ids, 7)
		for i, want := range []error{fsm.ErrUnknown, fsm.ErrUnknown, nil, fsm.ErrInvalid, fsm.ErrUnsupported, fsm.ErrUnknown} {
			if a := all[i]; a.Gateway != ids[i] || !errors.Is(a.Err, want) || a.Err != nil && a.Reply != nil {
				t.Errorf("%s: %+v, want %v", ids[i], a, want)
			}
		}
		if answers, missing := Split(all); len(answers) != 1 || !slices.Equal(answers[0].Reply, []int{7, 7}) || len(missing) != 5 {
			t.Errorf("answers %v, missing %v", answers, missing)
		}
		if answers, missing := double.AskAll(t.Context(), &Gateways{fsm.New(), fleet}, 7); len(answers) > 0 || !Coverage(missing).Partial {
			t.Errorf("a gateway without tables has a complete answer: %v, %v", answers, missing)
		}
	})
}
