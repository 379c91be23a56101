package fleet

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/locator"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

// TestFindDevices: a move asks all gateways in one call where many devices are connected, and why those that are not were refused.
func TestFindDevices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, "a", "b", "c")
		w.halls["a"].add("pump", "pump", 1, 0)
		w.halls["b"].add("pump", "pump", 2, 0)
		w.halls["b"].add("mill", "mill", 2, 0)
		log := connlog.New(1 << 20)
		w.halls["c"].connections = log
		now := time.Now()
		log.Add(connlog.Entry{Event: connlog.Refused, Key: "vane", ClientID: "vane", Last: now.Add(-time.Minute), Reason: "old", Text: "old"})
		log.Add(connlog.Entry{Event: connlog.Refused, Key: "vane", ClientID: "vane", Last: now, Reason: "refused", Tries: []connlog.Try{{Text: "not authorized"}}})
		log.Add(connlog.Entry{Event: connlog.Refused, Key: "fan", ClientID: "fan", Last: now.Add(-time.Hour), Reason: "long ago", Text: "long ago"})
		keys := []fsm.DeviceKey{"pump", "vane", "fan", "mill"}
		at := func(c fsm.ClusterID) proxy.Place { return proxy.Place{Cluster: c, Node: fsm.NodeID(10 * c)} }
		want := []DeviceState{{Places: []proxy.Place{at(1), at(2)}}, {Refused: "refused", Cause: "not authorized"}, {}, {Places: []proxy.Place{at(2)}}}
		got, missing := w.parts["a"].FindDevices(t.Context(), keys, 10*time.Minute)
		if len(got[0].Places) == 2 && got[0].Places[0] != at(1) { // whoever answers first
			got[0].Places[0], got[0].Places[1] = got[0].Places[1], got[0].Places[0]
		}
		if d := cmp.Diff(want, got); d != "" || len(missing) > 0 {
			t.Fatalf("missing %v\n%s", missing, d)
		}

		w.dead["b"] = nil
		for range 5 { // which costs a move one wait, not one for each batch
			begun := time.Now()
			got, missing = w.parts["a"].FindDevices(t.Context(), keys, 0)
			if len(missing) != 1 || missing[0] != "b" || len(got[3].Places) > 0 || len(got[0].Places) != 1 || got[1].Refused != "" {
				t.Fatalf("%+v, missing %v", got, missing)
			}
			now = begun
		}
		if w.asked["b"] != 2 || time.Since(now) != 0 {
			t.Errorf("a gateway that does not answer was asked %d times", w.asked["b"])
		}
		delete(w.dead, "b")
		time.Sleep(locator.SilentPause)
		if _, missing = w.parts["a"].FindDevices(t.Context(), keys, 0); len(missing) > 0 {
			t.Errorf("missing %v after it came back", missing)
		}
	})
}

func TestFindDevicesBeyondOneCall(t *testing.T) {
	for _, length := range []int{36, fsm.MaxKeyBytes} {
		synctest.Test(t, func(t *testing.T) {
			w := newTown(t, "a", "b")
			var keys []fsm.DeviceKey
			for i := range 2000 {
				keys = append(keys, fsm.DeviceKey(fmt.Sprintf("%0*d", length, i)))
				w.halls["b"].add(string(keys[i]), "id", 1, 0)
			}
			states, missing := w.of("a").FindDevices(t.Context(), keys, 0)
			if len(states) != len(keys) || len(missing) > 0 || len(states[0].Places) != 1 || len(states[1999].Places) != 1 {
				t.Errorf("keys of %d bytes: %d states, missing %v", length, len(states), missing)
			}
			w.setDead("b", fsm.ErrInvalid)
			if states, _ = w.of("a").FindDevices(t.Context(), keys, 0); !states[0].Unsure || !states[1999].Unsure {
				t.Error("a refused request counts as offline")
			}
		})
	}
}

func TestFindDevicesExplainsEveryRefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, log := newTown(t, "a", "b"), connlog.New(64<<20)
		w.halls["b"].connections = log
		var keys []fsm.DeviceKey
		for i := range 3 * maxRefusals {
			key := fmt.Sprint("pump-", i)
			keys = append(keys, fsm.DeviceKey(key))
			log.Add(connlog.Entry{Event: connlog.Refused, Key: key, ClientID: key, Last: time.Now(), Reason: "refused"})
		}
		states, missing := w.of("a").FindDevices(t.Context(), keys, time.Minute)
		for i := range keys {
			if states[i].Refused == "" {
				t.Fatalf("no refusal of %s; missing %v", keys[i], missing)
			}
		}
	})
}
