package main

import (
	"slices"
	"time"
)

// span is a pause of an event loop, or a stall of one of the host's CPUs.
type span struct{ from, to time.Time }

// findLongestOwn returns the longest pause, without the time in which the host had stopped a CPU. A loop waits for a
// stopped CPU even if it runs on another one, because of locks and the garbage collector.
func findLongestOwn(pauses, stalls []span) (longest time.Duration) {
	slices.SortFunc(stalls, func(a, b span) int { return a.from.Compare(b.from) })
	for _, p := range pauses {
		if p.to.Sub(p.from) > longest {
			longest = max(longest, p.subtractStalls(stalls))
		}
	}
	return longest
}

// subtractStalls returns how much of a pause no stall covers. The stalls are sorted by their start, and may overlap.
func (p span) subtractStalls(stalls []span) (own time.Duration) {
	for _, s := range stalls {
		if s.from.Before(p.to) && s.to.After(p.from) {
			own, p.from = own+max(0, s.from.Sub(p.from)), s.to
		}
	}
	return own + max(0, p.to.Sub(p.from))
}
