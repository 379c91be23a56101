package checker

import (
	"maps"
	"slices"

	"github.com/turnout-mqtt/turnout/test/chaos/history"
)

// confirmed reports whether a gateway had certainly applied a write by then: it is not among those that had not when the write was answered, and it
// has not started anew since.
func (w *world) confirmed(e history.Event, gateway string, by int64) bool {
	if e.Outcome != history.Done || e.At >= by || slices.Contains(e.Lagging, gateway) || slices.Contains(e.Lagging, "*") {
		return false
	}
	for _, s := range w.spans {
		if s.has(gateway, history.Restart) && s.from <= by && s.settled >= e.At {
			return false
		}
	}
	return true
}

// possible returns the writes whose effect the tables of a gateway may have shown to a CONNECT, and whether every earlier one is certainly behind it.
func (w *world) possible(s *session) (writes []history.Event, exact bool) {
	all := w.writes[s.device]
	began := s.began
	if a := w.tries[s.key]; a != nil {
		began = a.began
	}
	first := 0
	for i, e := range slices.Backward(all) {
		if w.confirmed(e, s.gateway, began) {
			first, exact = i, true
			break
		}
	}
	for i, e := range all {
		late := exact && e.Outcome == history.Unknown && plus(e.Call, w.limits.LateEffect) >= all[first].At // it may have come after the others
		if e.Call <= s.began && (i >= first || late) {
			writes = append(writes, e)
		}
	}
	return writes, exact
}

// clustersAt returns the clusters that the policy may choose by then.
func (w *world) clustersAt(at int64) []string {
	var out []string
	for _, e := range w.changes {
		if e.Node == "" && e.At <= at && !slices.Contains(out, e.Cluster) {
			out = append(out, e.Cluster)
		}
	}
	return out
}

// namedClusters: a device reached only clusters that the tables of its gateway may have named, be it by its record, a rule or a move.
func (w *world) namedClusters() *Verdict {
	v := &Verdict{Invariant: "devices reached only clusters that the tables named"}
	certain := 0
	by := map[string]int{}
	for _, device := range slices.Sorted(maps.Keys(w.reached)) {
		for _, s := range w.reached[device] {
			v.Checked++
			if s.gateway == "" {
				v.add(w, s.began, device, "%s reached %s from an address that is no gateway's", device, s.node)
				continue
			}
			writes, exact := w.possible(s)
			var named []string
			if !exact {
				named = w.clustersAt(s.began)
			} else if len(writes) == 1 {
				certain++
			}
			for _, e := range writes {
				if e.Name != "" && e.Cluster == s.cluster {
					by["led by a "+e.Name]++
				}
				if e.Cluster == "" { // removed: the policy decides
					named = append(named, w.clustersAt(s.began)...)
				} else {
					named = append(named, e.Cluster)
				}
			}
			if w.standsIn(s, named) {
				by["at a standby"]++
			} else if !slices.Contains(named, s.cluster) {
				slices.Sort(named)
				v.add(w, s.began, device, "%s reached %s through %s, whose tables named %v", device, s.cluster, s.gateway, slices.Compact(named))
			}
		}
	}
	by["with one cluster possible"] = certain
	v.Note = counts(by)
	return v
}

// homes is what is known of the node that a device belongs to.
type homes struct {
	may  []string // one of these, or any if there is none
	ever []string
	from int64 // of the first session that this rests on
}

// keptNodes: a device changed its node only when its node was gone, down or draining, or the operator moved it.
func (w *world) keptNodes() *Verdict {
	v := &Verdict{Invariant: "devices changed their node only for a reason"}
	reasons := map[string]int{}
	for _, device := range slices.Sorted(maps.Keys(w.reached)) {
		var h homes
		var last *session
		for _, s := range w.reached[device] {
			if w.abandoned(s) {
				continue
			}
			if last != nil && w.moved(last, s) {
				if s.node != last.node {
					reasons["operator"]++
				}
				h.may = nil
			} else if last != nil && s.cluster != last.cluster && len(w.writes[device]) > 0 {
				h.may = nil // which cluster a write put it in is judged by namedClusters
			}
			v.Checked++
			reason := w.visit(&h, s)
			switch {
			case reason == "":
				v.add(w, s.began, device, "%s came to %s through %s, although it belongs to %v, which was well", device, s.node, s.gateway, h.may)
				h = homes{may: []string{s.node}, ever: h.ever, from: s.began}
			case reason != "home":
				reasons[reason]++
			}
			last = s
		}
	}
	v.Note = counts(reasons)
	return v
}

// abandoned reports whether a CONNECT reached its node when the device had given up, and may have been elsewhere.
func (w *world) abandoned(s *session) bool {
	a := w.tries[s.key]
	return a != nil && a.failed > 0 && a.failed < s.began
}

// visit takes a CONNECT at a node into account, and returns why it may have gone there; "" when there is no reason.
func (w *world) visit(h *homes, s *session) string {
	began := s.began
	if a := w.tries[s.key]; a != nil {
		began = a.began
	}
	troubled := func(node string) bool {
		return w.troubled(node, history.Node, began, s.began) || w.troubled(s.gateway, history.Reach, began, s.began)
	}
	defer func() { h.ever = append(h.ever, s.node) }()
	if len(h.may) == 0 { // this is its node, or stands in for one that is in trouble
		h.may, h.from = []string{s.node}, s.began
		if home := w.placed[s.device]; w.standsIn(s, []string{home}) { // the registry named a cluster that is lost
			h.may = append(h.may, w.nodesOf(home)...)
		}
		for _, n := range w.nodesOf(s.cluster) {
			if n != s.node && troubled(n) {
				h.may = append(h.may, n)
			}
		}
		return "home"
	}
	ill := slices.DeleteFunc(slices.Clone(h.may), func(n string) bool { return n == s.node || !troubled(n) })
	gone := func(n string) bool { return w.gone(n, began) }
	switch {
	case slices.Contains(h.may, s.node): // any other that is well is not its node, or it would have gone there
		h.may = append([]string{s.node}, slices.DeleteFunc(ill, gone)...)
		return "home"
	case len(ill) > 0:
		h.may = append(slices.DeleteFunc(h.may, gone), s.node)
		return "node in trouble"
	case w.troubled(s.gateway, history.Peers, began, s.began) && (slices.Contains(h.ever, s.node) || w.changed(h.from, s.began)):
		h.may = append(h.may, s.node)
		return "gateway behind"
	case w.unwritten(h.from) && w.changed(h.from, s.began):
		h.may = []string{s.node}
		return "not recorded yet"
	}
	return ""
}

// moved reports whether the operator may have changed the device between two CONNECTs, as their gateways saw it.
func (w *world) moved(a, b *session) bool {
	for _, e := range w.writes[a.device] {
		if e.Call > b.began {
			break
		}
		if e.Outcome == history.Unknown && plus(e.Call, w.limits.LateEffect) >= a.began ||
			e.Outcome == history.Done && !(w.confirmed(e, a.gateway, a.began) && w.confirmed(e, b.gateway, b.began)) {
			return true
		}
	}
	return false
}

func (w *world) nodesOf(cluster string) []string {
	var out []string
	for _, e := range w.changes {
		if e.Cluster == cluster && e.Node != "" && e.Text == "" {
			out = append(out, e.Node)
		}
	}
	return out
}

// gone reports whether a node was removed so long before that every gateway knows it.
func (w *world) gone(node string, at int64) bool {
	for _, s := range w.spans {
		if s.mended == forever && s.has(node, history.Node) {
			end := plus(s.from, w.limits.NodeGrace)
			for _, other := range w.spans {
				if other.from <= end && other.settled >= s.from && other.does(history.Peers) {
					end = max(end, plus(other.settled, w.limits.NodeGrace))
				}
			}
			return end < at
		}
	}
	return false
}

func (s *span) does(effect history.Effect) bool { return slices.Contains(s.effects, effect) }

// changed reports whether nodes or clusters came or went between.
func (w *world) changed(from, to int64) bool {
	return slices.ContainsFunc(w.changes, func(e history.Event) bool {
		return from <= plus(e.At, w.limits.NodeGrace) && e.At <= to && e.At > w.begin
	})
}

// unwritten reports whether what was decided then may never have been written: gateways were in trouble.
func (w *world) unwritten(at int64) bool {
	return slices.ContainsFunc(w.spans, func(s *span) bool {
		return s.does(history.Peers) && s.from <= plus(at, w.limits.GatewayGrace) && s.settled >= at
	})
}
