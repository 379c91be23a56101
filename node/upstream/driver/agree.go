package driver

import (
	"cmp"
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
)

// lacksStoredNode reports whether a stored node is missing from an answer.
func lacksStoredNode(answer []Member, stored []fsm.Node) bool {
	return slices.ContainsFunc(stored, func(n fsm.Node) bool { return !HasMember(answer, n.Name) })
}

// mergeAnswers makes one member list of what several nodes of a cluster answered. They may disagree for two reasons:
//
//   - A node that left the cluster still answers, and lists itself alone. So the largest side counts: the answer with the most
//     running nodes, first among the stored ones, then among all. If both are equal, stopped members count too,
//     because a node that left has none. Then the earlier answer counts.
//   - A node leaves out another one that did not reply to it in time. So members that the chosen answer lacks are taken from the
//     others on its side, which are those that list one of the same running nodes.
func mergeAnswers(answers [][]Member, stored []fsm.Node) []Member {
	known := make(map[fsm.NodeName]bool, len(stored))
	for _, n := range stored {
		known[n.Name] = true
	}
	chosen := slices.MaxFunc(answers, func(a, b []Member) int { // the first of equal ones
		knownA, allA := countRunning(a, known)
		knownB, allB := countRunning(b, known)
		return cmp.Or(cmp.Compare(knownA, knownB), cmp.Compare(allA, allB), cmp.Compare(len(a), len(b)))
	})
	out := slices.Clone(chosen)
	for _, a := range answers {
		if !sameSide(a, chosen) {
			continue
		}
		for _, m := range a {
			if !HasMember(out, m.Name) {
				out = append(out, m)
			}
		}
	}
	return out
}

// countRunning counts the running nodes of an answer: those that are known, and all.
func countRunning(answer []Member, known map[fsm.NodeName]bool) (stored, all int) {
	for _, m := range answer {
		if m.State != fsm.NodeUp {
			continue
		}
		all++
		if known[m.Name] {
			stored++
		}
	}
	return stored, all
}

// sameSide reports whether two answers list a common running node.
func sameSide(a, b []Member) bool {
	return slices.ContainsFunc(a, func(m Member) bool {
		return m.State == fsm.NodeUp && slices.ContainsFunc(b, func(n Member) bool { return n.Name == m.Name && n.State == fsm.NodeUp })
	})
}
