package main

import (
	"context"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"testing"
	"time"
)

func TestGOGC(t *testing.T) {
	for _, c := range []struct {
		live uint64
		want int
	}{{0, 100}, {heapSpare, 100}, {2 * heapSpare, 50}, {3 * heapSpare, 33}, {4 * heapSpare, 25}, {1 << 40, 25}} {
		if got := gogcFor(c.live); got != c.want {
			t.Errorf("%d bytes: %d, want %d", c.live, got, c.want)
		}
	}
}

func TestGOGCInAStorm(t *testing.T) {
	for live, want := range map[uint64]int{0: stormGOGC, heapSpare / 2: 200, 2 * heapSpare: 50} {
		now := heapUse{live: live, allocated: stormBytes}
		if storm, after := now.chooseGOGC(heapUse{}), now.chooseGOGC(now); storm != want || after != gogcFor(live) {
			t.Errorf("%d bytes: %d in the storm, want %d; %d after it", live, storm, want, after)
		}
	}
}

func TestHeapOfSessionsIsCollectedLongBeforeItsGoal(t *testing.T) {
	const live = 1000 << 20
	for _, c := range []struct {
		scanned, grown uint64
		gogc           int
		due            bool
	}{
		{scanned: heapSpare, grown: live / 2, gogc: leastGOGC}, // tables
		{scanned: live / 5, grown: live / 4, gogc: 50},
		{scanned: live * 4 / 5, grown: live/4 + 1, gogc: 125, due: true},
	} {
		h := heapUse{live: live, scanned: c.scanned, grown: c.grown}
		if h.chooseGOGC(h) != c.gogc || h.isDue() != c.due {
			t.Errorf("%+v: GOGC %d, due %t", c, h.chooseGOGC(h), h.isDue())
		}
	}
}

// gogc is the percentage that the collector goes by now.
func gogc() int {
	s := []metrics.Sample{{Name: "/gc/gogc:percent"}}
	metrics.Read(s)
	return int(s[0].Value.Uint64())
}

// TestBoundHeap lets the heap grow and shrink: the percentage follows what lives, and is in the end what it was before.
func TestBoundHeap(t *testing.T) {
	const before = 77
	defer debug.SetGCPercent(debug.SetGCPercent(before))
	runtime.GC()
	others := readHeap().live // what other tests have left
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); boundHeap(ctx, time.Millisecond) }()
	follows := func(what string, holds func(live uint64) bool) {
		t.Helper()
		for limit := time.Now().Add(20 * time.Second); ; time.Sleep(time.Millisecond) {
			live := readHeap().live
			if holds(live) && gogc() == gogcFor(live) {
				return
			}
			if time.Now().After(limit) {
				t.Fatalf("%s: %d %%, %d bytes live", what, gogc(), live)
			}
			runtime.GC() // what lives is known after a collection
		}
	}
	follows("a small heap", func(live uint64) bool { return live < others+heapSpare })
	tables := make([]byte, 2*heapSpare) // of which nothing is touched
	follows("a larger one", func(live uint64) bool { return live >= 2*heapSpare })
	runtime.KeepAlive(tables)
	tables = nil
	follows("a small heap again", func(live uint64) bool { return live < others+heapSpare })
	cancel()
	<-done
	if got := gogc(); got != before {
		t.Errorf("%d %% in the end, want %d", got, before)
	}
}

func TestWastefulHeap(t *testing.T) {
	last := heapUse{allocated: 7 << 30}
	for _, c := range []struct {
		live, unused, allocated, kept uint64
		want                          bool
	}{
		{live: 2 << 20, unused: leastUnused},
		{live: 2 << 20, unused: leastUnused + 1, want: true},
		{live: 2 << 20, unused: 3 * leastUnused, kept: 2 * leastUnused}, // a collection would change nothing
		{live: 400 << 20, unused: 100 << 20},
		{live: 400 << 20, unused: 101 << 20, want: true},
		{live: 400 << 20, unused: 101 << 20, allocated: quietBytes}, // devices connect
	} {
		if got := (heapUse{live: c.live, unused: c.unused, allocated: last.allocated + c.allocated}).wasteful(last, c.kept); got != c.want {
			t.Errorf("%+v: %t", c, got)
		}
	}
}

var garbage []byte // a variable of the package, so that it is on the heap

// TestQuietHeapIsGivenBack leaves less garbage than the collector comes for, and then does nothing.
func TestQuietHeapIsGivenBack(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(10_000))
	runtime.GC()
	for range 64 {
		garbage = make([]byte, leastUnused)
	}
	garbage = nil
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); boundHeap(ctx, 5*time.Millisecond) }()
	defer func() { cancel(); <-done }()
	for limit := time.Now().Add(10 * time.Second); ; time.Sleep(5 * time.Millisecond) {
		now := readHeap()
		if now.unused <= 32*leastUnused {
			return
		}
		if time.Now().After(limit) {
			t.Fatalf("still in use: %+v", now)
		}
	}
}
