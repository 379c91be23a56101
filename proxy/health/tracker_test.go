package health

import (
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// recovering is a node that was in a cool-down and has served its first device just now.
func recovering(t *testing.T) (h *Tracker, now *time.Time) {
	now = new(time.Time)
	*now = time.Unix(1000, 0)
	h = NewTracker(func() time.Time { return *now })
	h.Failed(1)
	*now = now.Add(firstCoolDown)
	if !h.Allow(1) {
		t.Fatal("no probe after the cool-down")
	}
	h.Succeeded(1)
	if h.Cooling(1) || h.failing.Load() != 0 {
		t.Fatal("ailing after a success")
	}
	return h, now
}

func TestSlowStart(t *testing.T) {
	h, now := recovering(t)
	want := slowStartRate
	for second := range int(slowStart / time.Second) {
		got := 0
		for i := range 3 * want {
			if h.Allow(1) {
				got++
				if i%7 == 0 {
					h.Succeeded(1) // does not begin anew
				} else {
					h.Released(1)
				}
			}
			if !h.Allow(2) {
				t.Fatal("another node is held back")
			}
		}
		// What was left of the second before counts as well.
		if got < want/2 || got > want {
			t.Errorf("in second %d it gets %d devices, want at most %d", second, got, want)
		}
		*now = now.Add(time.Second)
		want *= 2
	}
	for range 100 * want {
		if !h.Allow(1) {
			t.Fatal("held back after the slow start")
		}
	}
	if h.tracked.Load() != 0 {
		t.Error("a slow start that is over is still noted")
	}
}

// TestSlowStartSparesFew lets a handful of devices come home at once.
func TestSlowStartSparesFew(t *testing.T) {
	h, _ := recovering(t)
	for range slowStartRate {
		if !h.Allow(1) {
			t.Fatal("one of a few devices is kept from home")
		}
	}
	if h.Allow(1) {
		t.Error("a crowd is not held back")
	}
}

func TestSlowStartEndsByItself(t *testing.T) {
	h, now := recovering(t)
	h.Failed(3)
	*now = now.Add(firstCoolDown)
	h.Succeeded(3)
	*now = now.Add(slowStart - firstCoolDown)
	h.Allow(2) // any device at any node
	if h.tracked.Load() != 1 || h.nodes[3] == nil {
		t.Error("the first of two slow starts is over, and only that one")
	}
	*now = now.Add(firstCoolDown)
	h.Allow(2)
	if h.tracked.Load() != 0 {
		t.Error("noted for ever")
	}
}

func TestFailureEndsSlowStart(t *testing.T) {
	h, now := recovering(t)
	h.Doubted(1, 0)
	h.Doubted(1, 1)
	h.Succeeded(1)
	h.Doubted(1, 2)
	if h.Cooling(1) || !h.Allow(1) {
		t.Error("doubts that were not in a row are a failure")
	}
	h.Doubted(1, 3)
	h.Doubted(1, 4)
	if !h.Cooling(1) || h.failing.Load() != 1 {
		t.Error("three doubts in a row are no failure")
	}
	*now = now.Add(firstCoolDown)
	if !h.Allow(1) || h.Allow(1) {
		t.Error("want one probe")
	}
	h.Succeeded(1)
	for range slowStartRate {
		h.Allow(1)
	}
	if h.Allow(1) {
		t.Error("the second slow start does not begin anew")
	}
	h.Retain(func(fsm.NodeID) bool { return false })
	if !h.Allow(1) || h.tracked.Load() != 0 {
		t.Error("remembered after it has left the cluster")
	}
}

// TestDoubtDuringSlowStart has the doubt outlive the slow start.
func TestDoubtDuringSlowStart(t *testing.T) {
	h, now := recovering(t)
	h.Doubted(1, 5)
	*now = now.Add(slowStart)
	if !h.Allow(1) || h.failing.Load() != 1 {
		t.Error("the slow start does not end, or the doubt is forgotten")
	}
	h.Doubted(1, 6)
	h.Doubted(1, 7)
	if !h.Cooling(1) {
		t.Error("three doubts in a row are no failure")
	}
}

func TestHealth(t *testing.T) {
	now := time.Unix(1000, 0)
	h := NewTracker(func() time.Time { return now })
	if h.Cooling(1) || !h.Allow(1) {
		t.Error("a node is ill from the start")
	}
	for i, pause := range []time.Duration{250, 500, 1000, 2000, 2000} {
		h.Failed(1)
		h.Failed(1) // of the same burst
		pause *= time.Millisecond
		now = now.Add(pause - 1)
		if !h.Cooling(1) || h.Allow(1) {
			t.Errorf("failure %d: over before %s", i, pause)
		}
		now = now.Add(1)
		if h.Cooling(1) {
			t.Errorf("failure %d: not over after %s", i, pause)
		}
		if !h.Allow(1) {
			t.Errorf("failure %d: no probe", i)
		}
		if h.Allow(1) || !h.Cooling(1) {
			t.Errorf("failure %d: two probes", i)
		}
	}
	h.Released(1)
	if h.Cooling(1) || !h.Allow(1) {
		t.Error("a probe that was given up must make room for the next")
	}
	h.Succeeded(1)
	if h.Cooling(1) || h.failing.Load() != 0 {
		t.Error("ill after a success")
	}
	h.Failed(1)
	h.Failed(2)
	h.Retain(func(id fsm.NodeID) bool { return id == 2 })
	if h.Cooling(1) || !h.Cooling(2) || h.failing.Load() != 1 {
		t.Error("forget did not forget the node that is gone")
	}
}

func BenchmarkHealthBegin(b *testing.B) {
	h := NewTracker(time.Now)
	b.ReportAllocs()
	for b.Loop() {
		h.Allow(1)
		h.Succeeded(1)
	}
}
