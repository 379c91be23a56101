package onebroker

import "slices"

// Shrink drops steps of a failing history for as long as it still fails. It first drops large runs of steps, then
// smaller ones. A play takes seconds, so it stops after maxPlays. Races may keep a step that is not needed.
func Shrink(h History, maxPlays int, fails func(History) bool) History {
	for size := max(1, countSteps(&h)/2); ; size = (size + 1) / 2 {
		for from := 0; from < countSteps(&h) && maxPlays > 0; maxPlays-- {
			if shorter := dropSteps(h, from, from+size); fails(shorter) {
				h = shorter
			} else {
				from += size
			}
		}
		if size == 1 {
			return h
		}
	}
}

func countSteps(h *History) int { return len(slices.Concat(h.Rounds...)) }

// dropSteps returns a history without some steps, counted through all rounds, and without empty rounds. It is still
// valid, because a step that makes no sense any more does nothing.
func dropSteps(h History, from, to int) History {
	var rounds [][]Step
	position := 0
	for _, round := range h.Rounds {
		var kept []Step
		for _, step := range round {
			if position < from || position >= to {
				kept = append(kept, step)
			}
			position++
		}
		if len(kept) > 0 {
			rounds = append(rounds, kept)
		}
	}
	h.Rounds = rounds
	return h
}
