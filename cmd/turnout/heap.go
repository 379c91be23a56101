package main

import (
	"context"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

// The collector lets the heap grow to twice what lives, which beside the tables of millions of devices is as much again for nothing: they hold no
// pointers that it would have to follow, so it may come more often at little cost. A small heap, of sessions mostly, keeps Go's default.
//
// When many devices have connected and all is quiet again, the garbage of that would stay for minutes. It is collected and given back to the system.
const (
	heapSpare = 64 << 20 // bytes that may always be garbage
	leastGOGC = 25
	heapLook  = time.Second
	// quietBytes is the most that a gateway allocates between two looks while little happens.
	quietBytes = 512 << 10
	// leastUnused is not worth a collection.
	leastUnused = 1 << 20
	// stormBytes between two looks are the garbage of about a thousand TLS handshakes.
	stormBytes = 32 << 20
	stormGOGC  = 400
)

// gogcFor is the percentage of the live heap, in bytes, that may be garbage before the collector comes.
func gogcFor(live uint64) int {
	if live <= heapSpare {
		return 100
	}
	return max(leastGOGC, int(100*heapSpare/live))
}

// heapUse is what the runtime says about the heap, in bytes.
type heapUse struct {
	live      uint64 // after the last collection
	unused    uint64 // garbage, and memory that was not given back
	allocated uint64 // since the start
	grown     uint64 // since the last collection
	scanned   uint64 // the part of the heap that has pointers
}

func readHeap() heapUse {
	s := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/free:bytes"},
		{Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/scan/heap:bytes"},
	}
	metrics.Read(s)
	live := s[0].Value.Uint64()
	grown := max(s[1].Value.Uint64(), live) - live
	return heapUse{live, grown + s[2].Value.Uint64(), s[3].Value.Uint64(), grown, s[4].Value.Uint64()}
}

// isSlowToCollect reports whether the heap has the pointers of very many sessions. The runtime starts a collection shortly
// before its goal, and makes each goroutine that allocates help to reach it in time. That would pause the event loops.
// So such a heap gets a distant goal, and boundHeap starts the collection long before it.
func (h heapUse) isSlowToCollect() bool { return min(h.scanned, h.live) > heapSpare }

// isDue reports whether a heap that is slow to collect has as much garbage as any other may have.
func (h heapUse) isDue() bool {
	return h.isSlowToCollect() && h.grown > h.live*uint64(gogcFor(h.live))/100
}

// chooseGOGC lets a small heap use heapSpare during a storm. It would otherwise be collected ten times a second.
func (h heapUse) chooseGOGC(last heapUse) int {
	if h.live < heapSpare && h.allocated-last.allocated >= stormBytes {
		return int(min(stormGOGC, 100*heapSpare/max(h.live, 1)))
	}
	if h.isSlowToCollect() { // in coarse steps, because scanned changes all the time
		return gogcFor(h.live) + leastGOGC*int(1+4*min(h.scanned, h.live)/h.live)
	}
	return gogcFor(h.live)
}

// wasteful reports whether a collection is worth it now, while little was allocated since the last look. kept is what the last one left unused: each
// processor keeps some free memory for itself.
func (h heapUse) wasteful(last heapUse, kept uint64) bool {
	return h.allocated-last.allocated < quietBytes && h.unused > kept+max(leastUnused, h.live/4)
}

// boundHeap sets the percentage by the live heap and gives back what is not used, every so often until ctx ends. Then it leaves the percentage as it was.
func boundHeap(ctx context.Context, every time.Duration) {
	percent := 100
	defer debug.SetGCPercent(debug.SetGCPercent(percent))
	kept := uint64(0)
	for last := (heapUse{}); ; {
		now := readHeap()
		if next := now.chooseGOGC(last); next != percent { // each change stops the world
			percent = next
			debug.SetGCPercent(percent)
		}
		kept = min(kept, now.unused)
		if now.wasteful(last, kept) {
			debug.FreeOSMemory()
			now = readHeap()
			kept = now.unused
		} else if now.isDue() {
			runtime.GC()
		}
		last = now
		select {
		case <-time.After(time.Until(time.Now().Add(every).Round(every))): // shares a wake-up with other tasks
		case <-ctx.Done():
			return
		}
	}
}
