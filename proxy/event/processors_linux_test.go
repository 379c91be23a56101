package event

import (
	"runtime"
	"sync/atomic"
	"testing"
)

func TestSpareProcessorFollowsTheLoad(t *testing.T) {
	before := runtime.GOMAXPROCS(0)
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
	for _, spares := range []int{1, 0, 1} {
		storm.Store(spares == 0)
		eventually(t, "the number of processors to change", func() bool { return runtime.GOMAXPROCS(0) == before+spares })
	}
	if g.Close(); runtime.GOMAXPROCS(0) != before {
		t.Error("Close leaves the spare processor")
	}
}
