package event

import (
	"runtime"
	"sync/atomic"
	"testing"
)

func TestSpareProcessorFollowsTheLoad(t *testing.T) {
	for loops, spares := range map[int]int{1: 1, 2: 2, 4: 3, 8: 4} {
		checkSpareProcessors(t, loops, spares)
	}
}

func checkSpareProcessors(t *testing.T, before, most int) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(before))
	g, err := New(Options{SpareProcessor: true})
	if err != nil {
		t.Fatal(err)
	}
	defer g.Close()
	var storm atomic.Bool
	var spin func()
	spin = func() {
		if storm.Load() {
			g.recentHandshakes.Add(1)
		}
		g.loops[0].Post(spin)
	}
	spin()
	for _, spares := range []int{most, 0, most} {
		storm.Store(spares == 0)
		eventually(t, "the number of processors to change", func() bool { return runtime.GOMAXPROCS(0) == before+spares })
	}
	if g.Close(); runtime.GOMAXPROCS(0) != before {
		t.Error("Close leaves the spare processor")
	}
}

func TestSpareProcessorComesAfterIdling(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	g, err := New(Options{SpareProcessor: true})
	if err != nil {
		t.Fatal(err)
	}
	defer g.Close() // must end the wait for a round
	isIdle := func() bool { return g.resumeAdjusting.Load() != nil && !g.hasSpare.Load() }
	eventually(t, "the group to be idle", isIdle)
	var stop atomic.Bool
	var spin func()
	spin = func() {
		if !stop.Load() {
			g.loops[0].Post(spin)
		}
	}
	spin()
	eventually(t, "the spare processor", g.hasSpare.Load)
	stop.Store(true)
	eventually(t, "the group to be idle again", isIdle)
}
