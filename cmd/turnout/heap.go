package main

import (
	"context"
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
}

func readHeap(into []metrics.Sample) heapUse {
	for i, name := range []string{"/gc/heap/live:bytes", "/memory/classes/heap/objects:bytes", "/memory/classes/heap/free:bytes", "/gc/heap/allocs:bytes"} {
		into[i].Name = name
	}
	metrics.Read(into)
	live, objects := into[0].Value.Uint64(), into[1].Value.Uint64()
	return heapUse{live: live, unused: max(objects, live) - live + into[2].Value.Uint64(), allocated: into[3].Value.Uint64()}
}

// chooseGOGC lets a small heap use heapSpare during a storm. It would otherwise be collected ten times a second.
func (h heapUse) chooseGOGC(last heapUse) int {
	if h.live < heapSpare && h.allocated-last.allocated >= stormBytes {
		return int(min(stormGOGC, 100*heapSpare/max(h.live, 1)))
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
	samples := make([]metrics.Sample, 4)
	kept := uint64(0)
	for last := (heapUse{}); ; {
		now := readHeap(samples)
		if next := now.chooseGOGC(last); next != percent { // each change stops the world
			percent = next
			debug.SetGCPercent(percent)
		}
		kept = min(kept, now.unused)
		if now.wasteful(last, kept) {
			debug.FreeOSMemory()
			now = readHeap(samples)
			kept = now.unused
		}
		last = now
		select {
		case <-time.After(time.Until(time.Now().Add(every).Round(every))): // shares a wake-up with other tasks
		case <-ctx.Done():
			return
		}
	}
}
