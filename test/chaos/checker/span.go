package checker

import (
	"math"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/test/chaos/history"
)

// forever is the end of what has none.
const forever = math.MaxInt64

// span is the time of one fault for its targets.
type span struct {
	number  int
	name    string
	targets []string
	effects []history.Effect
	quorum  bool
	from    int64
	mended  int64 // forever for what is not mended
	settled int64 // when all gateways were well again; that of a node's fault is when it was mended
	over    int64 // when its trouble is, with grace

	cluster, standby string // for a cluster that was lost
	served           int64  // when its standby took its devices; forever: never
}

func (s *span) has(target string, effect history.Effect) bool {
	return slices.Contains(s.targets, target) && slices.Contains(s.effects, effect)
}

// spansOf pairs the beginnings of faults with their ends. A fault may begin several times, with other targets or one after the other.
func spansOf(events []history.Event) []*span {
	var all []*span
	for _, e := range events {
		switch e.Kind {
		case history.FaultBegin:
			all = append(all, &span{
				number: e.Fault, name: e.Name, targets: e.Targets, effects: e.Effects, quorum: e.Quorum, from: e.At, mended: forever, settled: forever, served: forever,
			})
		case history.Standby:
			for _, s := range all {
				if s.number == e.Fault && slices.Contains(s.effects, history.Node) {
					s.cluster, s.standby, s.served = e.Cluster, e.Name, e.At
				}
			}
		case history.FaultEnd:
			for _, s := range all {
				if s.number == e.Fault && s.mended == forever && slices.Equal(s.targets, e.Targets) &&
					slices.Equal(s.effects, e.Effects) {
					s.mended = e.At
					if slices.Contains(s.effects, history.Node) || len(s.effects) == 0 {
						s.settled = e.At // nothing is waited for
					}
				}
			}
		case history.Settled:
			for _, s := range all {
				if s.number == e.Fault && s.mended != forever && s.settled == forever {
					s.settled = e.At
				}
			}
		}
	}
	return all
}

// until is when the trouble of a span is over. That of a node goes on while gateways are in trouble too: they find out later that it is back.
func (w *world) until(s *span) int64 {
	grace := w.limits.GatewayGrace
	if slices.Contains(s.effects, history.Node) {
		grace = w.limits.NodeGrace
	}
	end := plus(s.settled, grace)
	if !slices.Contains(s.effects, history.Node) {
		return end
	}
	for _, other := range w.spans { // by their beginning
		if other.from <= end && other.settled >= s.mended && !slices.Contains(other.effects, history.Node) && len(other.effects) > 0 {
			end = max(end, plus(other.settled, grace))
		}
	}
	return end
}

// plus does not overflow.
func plus(at int64, d time.Duration) int64 {
	if at > forever-int64(d) {
		return forever
	}
	return at + int64(d)
}

// troubled reports whether a fault may have kept target from that at any time between.
func (w *world) troubled(target string, effect history.Effect, from, to int64) bool {
	for _, s := range w.spans {
		if s.has(target, effect) && s.from <= to && s.over >= from {
			return true
		}
	}
	return false
}

// window is a stretch of time.
type window struct{ from, to int64 }

// outside returns the windows between begin and end that none of the others touches.
func outside(begin, end int64, others []window) []window {
	slices.SortFunc(others, func(a, b window) int { return int(min(1, max(-1, a.from-b.from))) })
	var out []window
	at := begin
	for _, o := range others {
		if o.from > at {
			out = append(out, window{at, min(o.from, end)})
		}
		at = max(at, o.to)
		if at >= end {
			return out
		}
	}
	return append(out, window{at, end})
}

// overlap returns the longest part of [from, to] that is in one of the windows, and its beginning.
func overlap(windows []window, from, to int64) (longest time.Duration, at int64) {
	for _, x := range windows {
		if a, b := max(x.from, from), min(x.to, to); time.Duration(b-a) > longest {
			longest, at = time.Duration(b-a), a
		}
	}
	return longest, at
}

func inside(windows []window, at int64) bool {
	return slices.ContainsFunc(windows, func(x window) bool { return x.from <= at && at <= x.to })
}

// together returns the times at which every one of the targets is in trouble with that. The long grace of a node does not count here: it may not be
// every device's first choice so soon, but it serves. So does the standby of its cluster.
func (w *world) together(targets []string, effect history.Effect) []window {
	var common []window
	for i, t := range targets {
		var own []window
		for _, s := range w.spans {
			if s.has(t, effect) {
				own = append(own, window{s.from, plus(min(s.settled, s.served), w.limits.GatewayGrace)})
			}
		}
		if i == 0 {
			common = own
			continue
		}
		var both []window
		for _, a := range common {
			for _, b := range own {
				if from, to := max(a.from, b.from), min(a.to, b.to); from <= to {
					both = append(both, window{from, to})
				}
			}
		}
		common = both
	}
	return common
}

// healthy returns the times at which a device could connect: one gateway is well, and in each cluster one node.
func (w *world) healthy() []window {
	var founders []string
	for _, name := range w.gateways {
		if w.present(name) {
			founders = append(founders, name)
		}
	}
	bad := w.together(founders, history.Serving)
	nodes := map[string][]string{}
	for _, e := range w.changes {
		if e.Node != "" && e.Text == "" {
			nodes[e.Cluster] = append(nodes[e.Cluster], e.Node)
		}
	}
	for _, names := range nodes {
		bad = append(bad, w.together(names, history.Node)...)
	}
	return outside(w.begin, w.end, bad)
}

// present reports whether a gateway was there from the beginning.
func (w *world) present(name string) bool {
	for _, e := range w.events {
		if e.Kind == history.GatewayAt && e.Name == name {
			return e.At <= w.begin
		}
	}
	return false
}

// quorate returns the times at which a majority of the voters was well.
func (w *world) quorate(to int64) []window {
	var bad []window
	for _, s := range w.spans {
		if !s.quorum {
			bad = append(bad, window{s.from, plus(s.settled, w.limits.GatewayGrace)})
		}
	}
	return outside(w.begin, to, bad)
}
