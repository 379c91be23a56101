package fleet

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/peer"
)

func TestLocateManyAgreesWithLocate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, "a", "b", "c")
		f := w.of("c")
		f.UseDirectory(&fixedDirectory{})
		keys := make([]fsm.DeviceKey, MaxLocateKeys)
		for i := range keys {
			key := fmt.Sprintf("%0256d", i)
			if keys[i] = fsm.DeviceKey(key); i%2 == 0 {
				w.halls["a"].add(key, "old", 1, 5)
			}
			if i%3 == 0 {
				w.halls["b"].add(key, "new", 2, 9)
			}
		}
		if request, _ := rpc.CBOR.Marshal(locateRequest{keys}); len(request) > peer.MaxCallRequest {
			t.Errorf("a request of %d bytes", len(request))
		}
		compare := func(when string, callsToA int) {
			clear(w.asked)
			all := f.LocateMany(t.Context(), keys)
			if w.asked["a"] != callsToA {
				t.Errorf("%s: asked %v", when, w.asked)
			}
			for i, got := range all {
				if at, complete := f.Locate(t.Context(), keys[i]); !slices.Equal(got.At, at) || got.Complete != complete {
					t.Fatalf("%s: device %d is at %v, want %v, %v", when, i, got, at, complete)
				}
			}
		}
		compare("healthy", 1)
		w.calls["a"][locateCall.Name] = func(context.Context, []byte) ([]byte, error) { return nil, fsm.ErrUnsupported }
		compare("with a released gateway", 1+len(keys))
		w.dead["a"] = nil
		compare("with a frozen gateway", 1)
	})
}
