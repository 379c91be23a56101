package onebroker

import (
	"reflect"
	"slices"
)

// edit simplifies a copy of a history. It blanks what it drops, so that later edits find the rest at the same place.
type edit func(*History)

// Shrink simplifies a failing history for as long as it still fails. It drops rounds and clients first, and single
// steps and habits last. A play takes seconds, so it tries atOnce edits side by side, and stops after maxPlays. Races
// may keep a step that is not needed.
func Shrink(h History, maxPlays, atOnce int, fails func(History) bool) History {
	for edits := listEdits(&h); len(edits) > 0 && maxPlays > 0; {
		var batch []edit
		for ; len(edits) > 0 && len(batch) < min(atOnce, maxPlays); edits = edits[1:] {
			if !reflect.DeepEqual(compact(applyEdits(h, edits[0])), compact(h)) {
				batch = append(batch, edits[0])
			}
		}
		stillFails, tasks := make([]bool, len(batch)), []func() error{}
		for i, e := range batch {
			tasks = append(tasks, func() error { stillFails[i] = fails(compact(applyEdits(h, e))); return nil })
		}
		_ = runTogether(tasks)
		maxPlays -= len(batch)
		var good []edit
		for i, e := range batch {
			if stillFails[i] {
				good = append(good, e)
			}
		}
		if len(good) > 1 && maxPlays > 0 {
			if maxPlays--; fails(compact(applyEdits(h, good...))) {
				h = applyEdits(h, good...)
				continue
			}
		}
		if len(good) > 0 {
			h, edits = applyEdits(h, good[0]), append(good[1:], edits...)
		}
	}
	return compact(h)
}

func listEdits(h *History) (edits []edit) {
	dropSteps := func(drops func(round, position int, s Step) bool) {
		edits = append(edits, func(h *History) {
			for i, round := range h.Rounds {
				for j, s := range round {
					if drops(i, j, s) {
						round[j] = Step{}
					}
				}
			}
		})
	}
	dropClients := func(clients []Client) {
		edits = append(edits, func(h *History) { h.dropClients(clients) })
	}
	others := h.Clients[min(1, len(h.Clients)):] // the sender stays
	for size := (len(others) + 1) / 2; size > 1; size /= 2 {
		for clients := range slices.Chunk(others, size) {
			dropClients(clients)
		}
	}
	for i := range slices.Backward(h.Rounds) {
		dropSteps(func(round, _ int, _ Step) bool { return round == i })
	}
	for i := range others {
		dropClients(others[i : i+1])
	}
	edits = append(edits, func(h *History) { h.Broadcast = false }, func(h *History) { h.AccessRules = false },
		func(h *History) { h.BlindChannel = false }, func(h *History) { h.LateCarrying, h.Stated = false, false },
		func(h *History) { h.Uncarried = "" })
	for _, do := range slices.Concat(gatewayFaults, brokerFaults, publishSteps, operatorSteps, connectionSteps) {
		dropSteps(func(_, _ int, s Step) bool { return s.Do == do })
	}
	for i, round := range h.Rounds {
		for j := range round {
			dropSteps(func(round, position int, _ Step) bool { return round == i && position == j })
		}
	}
	for i := range h.Clients {
		edits = append(edits, func(h *History) { h.Clients[i].AcksLate, h.Clients[i].Impatient = false, false })
	}
	return edits
}

// dropClients blanks clients, with their steps and the messages to them.
func (h *History) dropClients(clients []Client) {
	isDropped := func(id string) bool { return slices.ContainsFunc(clients, func(c Client) bool { return c.ID == id }) }
	for i, c := range h.Clients {
		if isDropped(c.ID) {
			h.Clients[i] = Client{}
		}
	}
	for _, round := range h.Rounds {
		for j, s := range round {
			if isDropped(s.Who) || isDropped(findOwner(s.What)) {
				round[j] = Step{}
			}
		}
	}
}

func applyEdits(h History, edits ...edit) History {
	h.Clients, h.Rounds = slices.Clone(h.Clients), slices.Clone(h.Rounds)
	for i := range h.Rounds {
		h.Rounds[i] = slices.Clone(h.Rounds[i])
	}
	for _, e := range edits {
		e(&h)
	}
	return h
}

// compact returns a history without blanks.
func compact(h History) History {
	h = applyEdits(h)
	h.Clients = slices.DeleteFunc(h.Clients, func(c Client) bool { return c.ID == "" })
	for i := range h.Rounds {
		h.Rounds[i] = slices.DeleteFunc(h.Rounds[i], func(s Step) bool { return s.Do == "" })
	}
	h.Rounds = slices.DeleteFunc(h.Rounds, func(round []Step) bool { return len(round) == 0 })
	return h
}

// Narrow returns the history without what seems unrelated to a difference: later rounds, and other clients' messages
// and connections. It is a guess, which saves many plays if it still fails.
func Narrow(h History, d Difference, lastRound int) History {
	isRelated := func(c Client) bool {
		if h.findShare(d.Topic) != "" && !c.Application { // any device may have published there
			return true
		}
		return c.ID == sender || c.ID == d.Client || c.ID == findOwner(d.Topic) || c.isInPool() && h.findClient(d.Client).ID == ""
	}
	return compact(applyEdits(h, func(h *History) {
		h.Rounds = h.Rounds[:min(len(h.Rounds), lastRound+1)]
		h.dropClients(slices.DeleteFunc(slices.Clone(h.Clients), isRelated))
	}))
}
