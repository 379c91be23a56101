package application

import (
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
)

// filterSet has the filters of an application. A hub has tens of thousands, so no change and no message visits them all.
// The session's lock guards it. Only put and remove change it.
type filterSet struct {
	filters          map[string]fsm.ApplicationFilter
	anyID, anyShared bool

	withID, shared int
	textBytes      int
	memoryBytes    int                     // see measureFilter
	tree           filterNode              // of those that are not plain topics
	sorted         []fsm.ApplicationFilter // as of the last call of list; never changed in place
	unsorted       map[string]bool         // changed since
}

// filterNode is one level of the filters that begin alike.
type filterNode struct {
	next  map[string]*filterNode
	texts []string // that end here; several if they differ in their $share group
}

func isPlainTopic(filter string) bool {
	return !strings.ContainsAny(filter, "+#") && !strings.HasPrefix(filter, "$share/")
}

func (set *filterSet) put(f fsm.ApplicationFilter) {
	if set.remove(f.Filter); set.filters == nil {
		set.filters = map[string]fsm.ApplicationFilter{}
	}
	set.filters[f.Filter] = f
	set.count(f, 1)
	if isPlainTopic(f.Filter) {
		return
	}
	n := &set.tree
	levels, _ := packet.CutShare(f.Filter)
	for level := range strings.SplitSeq(levels, "/") {
		if n.next == nil {
			n.next = map[string]*filterNode{}
		}
		if n.next[level] == nil {
			n.next[level] = &filterNode{}
		}
		n = n.next[level]
	}
	n.texts = append(n.texts, f.Filter)
}

func (set *filterSet) remove(text string) {
	f, exists := set.filters[text]
	if !exists {
		return
	}
	delete(set.filters, text)
	if set.count(f, -1); !isPlainTopic(text) {
		levels, _ := packet.CutShare(text)
		set.tree.remove(strings.Split(levels, "/"), text)
	}
}

// count adds a filter to the sums, or with sign -1 takes it out.
func (set *filterSet) count(f fsm.ApplicationFilter, sign int) {
	if f.Identifier != 0 {
		set.withID += sign
	}
	if _, shared := packet.CutShare(f.Filter); shared {
		set.shared += sign
	}
	set.textBytes += sign * len(f.Filter)
	set.memoryBytes += sign * measureFilter(f.Filter)
	set.anyID, set.anyShared = set.withID > 0, set.shared > 0
	if set.unsorted == nil {
		set.unsorted = map[string]bool{}
	}
	if set.unsorted[f.Filter] = true; len(set.unsorted) > 2*maxFilters {
		set.list()
	}
}

func (n *filterNode) remove(levels []string, text string) {
	if len(levels) == 0 {
		n.texts = slices.DeleteFunc(n.texts, func(other string) bool { return other == text })
		return
	}
	child := n.next[levels[0]]
	if child.remove(levels[1:], text); len(child.next)+len(child.texts) == 0 {
		delete(n.next, levels[0])
	}
}

// list returns the filters in order. The caller must not change the result.
func (set *filterSet) list() []fsm.ApplicationFilter {
	if len(set.unsorted) == 0 {
		return set.sorted
	}
	var put []fsm.ApplicationFilter
	var removed []string
	for _, text := range slices.Sorted(maps.Keys(set.unsorted)) {
		if f, exists := set.filters[text]; exists {
			put = append(put, f)
		} else {
			removed = append(removed, text)
		}
	}
	set.sorted, set.unsorted = fsm.AmendFilters(set.sorted, put, removed), nil
	return set.sorted
}

// match yields the filters that match a topic.
func (set *filterSet) match(topic string) iter.Seq[fsm.ApplicationFilter] {
	return func(yield func(fsm.ApplicationFilter) bool) {
		if f, exists := set.filters[topic]; exists && isPlainTopic(topic) && !yield(f) {
			return
		}
		set.tree.match(topic, true, !strings.HasPrefix(topic, "$"), func(text string) bool { return yield(set.filters[text]) })
	}
}

// match visits the filters below n that match the rest of a topic, until visit returns false. more says that the rest
// has a level, and wild that a wildcard may match it [MQTT-4.7.2-1].
func (n *filterNode) match(rest string, more, wild bool, visit func(string) bool) bool {
	if n == nil {
		return true
	}
	visitAll := func(n *filterNode) bool {
		return n == nil || !slices.ContainsFunc(n.texts, func(text string) bool { return !visit(text) })
	}
	if wild && !visitAll(n.next["#"]) {
		return false
	}
	if !more {
		return visitAll(n)
	}
	level, rest, more := strings.Cut(rest, "/")
	return n.next[level].match(rest, more, true, visit) && (!wild || n.next["+"].match(rest, more, true, visit))
}
