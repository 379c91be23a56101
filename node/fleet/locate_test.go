package fleet

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// TestLocate finds the sessions of a device, the newest first, and does not wait long for a gateway that hangs.
func TestLocate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, "a", "b", "c")
		w.halls["a"].add("meter", "meter", 1, 5)
		w.halls["b"].add("meter", "meter", 2, 9)
		w.halls["b"].add("other", "other", 1, 9)
		want := []Location{{Cluster: 2, Node: 20, ClientID: "meter"}, {Cluster: 1, Node: 10, ClientID: "meter"}}
		if at, complete := w.of("c").Locate(t.Context(), "meter"); !slices.Equal(at, want) || !complete {
			t.Errorf("%v, complete: %v", at, complete)
		}
		if at, complete := w.of("c").Locate(t.Context(), "nobody"); len(at) > 0 || !complete {
			t.Errorf("%v, complete: %v", at, complete)
		}
		w.dead["a"] = nil
		begin := time.Now()
		if at, complete := w.of("c").Locate(t.Context(), "meter"); !slices.Equal(at, want[:1]) || complete {
			t.Errorf("%v, complete: %v", at, complete)
		}
		if took := time.Since(begin); took > time.Second { // by the clock of the bubble
			t.Errorf("a gateway that hangs held up the answer for %s", took)
		}
	})
}

// fixedDirectory names the same holders for every key.
type fixedDirectory struct {
	holders   []fsm.GatewayID
	suspected sync.Map
}

func (d *fixedDirectory) FindHolders(context.Context, fsm.DeviceKey) ([]fsm.GatewayID, fsm.GatewayID) {
	return d.holders, ""
}
func (d *fixedDirectory) Suspect(id fsm.GatewayID)       { d.suspected.Store(id, true) }
func (d *fixedDirectory) Suspects(id fsm.GatewayID) bool { _, ok := d.suspected.Load(id); return ok }

// TestLocateSkipsSuspects finds a device whatever the directory says, and never asks a frozen gateway for it twice.
func TestLocateSkipsSuspects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, d := newTown(t, "a", "b", "c"), &fixedDirectory{holders: []fsm.GatewayID{"b"}}
		f := w.of("c")
		f.UseDirectory(d)
		w.halls["b"].add("meter", "meter", 2, 9)
		w.dead["a"] = nil
		if at, complete := f.Locate(t.Context(), "meter"); len(at) != 1 || !complete || len(w.asked) != 1 {
			t.Errorf("%v, complete: %v, asked %v", at, complete, w.asked)
		}
		for _, d.holders = range [][]fsm.GatewayID{nil, nil, {"a"}, {"a", "b"}, {"c"}} {
			if at, _ := f.Locate(t.Context(), "meter"); len(at) != 1 || w.asked["a"] != 1 {
				t.Errorf("holders %v: found %v, asked %v", d.holders, at, w.asked)
			}
		}
		if _, complete := f.Locate(t.Context(), "nobody"); complete {
			t.Error("a device is absent although a gateway did not answer")
		}
		d.Suspect("b")
		if at, _ := f.Locate(t.Context(), "meter"); len(at) != 1 {
			t.Error("a wrong suspicion hides a device")
		}
	})
}
