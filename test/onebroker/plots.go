package onebroker

import (
	"math/rand/v2"
	"slices"
)

// riskStream is the random stream that says whether a seed has risky changes. The other seeds draw nothing for them.
const riskStream = 1892

// plots are changes that can cost messages, in the order that makes them do so. A risky history has one of them, among
// its other changes.
var (
	clusterPlots = [][]Action{{Evacuate}, {Confine, Move}, {Dismiss}}
	nodePlots    = [][]Action{
		{Remove}, {Prune}, {Retire}, {Retire}, {AddNode, Drain},
		{Backup, AddNode, Rebalance, Restore}, {Backup, Remove, Restore},
	}
)

// risks is the part of a generator that only risky histories use.
type risks struct {
	risky     bool
	narrow    bool     // billing's listener lists one cluster
	plot      []Action // what is left of it
	plotRound int      // the first
	removed   string   // a node
	evacuated bool
}

func isRisky(seed uint64) bool { return rand.New(rand.NewPCG(seed, riskStream)).IntN(2) == 0 }

func (g *generator) plans(do Action) bool { return slices.Contains(g.plot, do) }

// chooseRisks chooses the plot and the fleet, and takes away the changes and faults that do not go with them.
func (g *generator) chooseRisks() {
	if g.plot = pick(g.Rand, slices.Concat(clusterPlots, nodePlots)...); g.profile.EMQX {
		g.plot = pick(g.Rand, clusterPlots...)
	}
	g.plotRound = g.IntN(max(1, g.profile.Rounds-len(g.plot)))
	switch {
	case !g.LateCarrying && !g.BlindChannel && g.chance(4):
		g.Uncarried = pick(g.Rand, clusters...)
	case !g.plans(Evacuate) && g.chance(6):
		g.narrow = true
	}
	g.changes = append(g.changes, Reapply, Reload)
	g.changes = slices.DeleteFunc(g.changes, func(do Action) bool {
		// A rule or a restore would keep devices in the cluster, and a restore would bring a stopped broker back.
		return g.plans(Evacuate) && (do == Rule || do == Apply || do == Backup) || g.plans(Retire) && do == Backup ||
			g.plans(do) && (do == Backup || do == AddNode)
	})
	g.faults = slices.DeleteFunc(g.faults, func(do Action) bool {
		// Devices leave a broker that is down, and no dry run comes before that.
		stops := do != FreezeBroker && slices.Contains(brokerFaults, do)
		return stops && (g.Uncarried != "" || g.plans(Dismiss)) || do == StopBroker && g.plans(Confine)
	})
	if g.plans(Evacuate) {
		g.plotRound = max(g.plotRound, g.profile.Rounds-3)
	}
	g.hasGroup = g.hasGroup || g.plans(Confine)
}

// takePlotStep returns the change that the plot has for this round, or "".
func (g *generator) takePlotStep() (do Action) {
	switch {
	case g.evacuated:
		return pick(g.Rand, Reapply, Reload, Upgrade)
	case len(g.plot) == 0 || len(g.Rounds) < g.plotRound:
		return ""
	case len(g.Rounds) == g.plotRound && g.home != 0 && !g.chance(3): // most plots are about the first cluster
		return Move
	}
	do, g.plot = g.plot[0], g.plot[1:]
	return do
}

// planPresence returns the clients that a change of the plot wants awake (true) or asleep (false).
func (g *generator) planPresence(do Action) map[string]bool {
	awake := map[string]bool{}
	switch {
	case do == AddNode && g.Heeds && g.plans(Restore): // or the operator would not get to the restore
		for _, c := range g.Clients {
			if c.Application {
				awake[c.ID] = true
			}
		}
	case (do == AddNode || do == Drain) && !g.chance(4):
		awake[billing] = false
	case do == Dismiss:
		awake[lastWorker] = g.chance(2)
	case slices.Contains(removals, do) && (g.chance(4) || g.Heeds && g.chance(2)):
		for _, c := range g.Clients {
			awake[c.ID] = true
		}
	}
	return awake
}

// planState brings a client into a state.
func (g *generator) planState(c Client, awake bool) []Step {
	if g.asleep[c.ID] != awake {
		return nil
	}
	g.asleep[c.ID] = !awake
	return []Step{{Do: map[bool]Action{true: Wake, false: Sleep}[awake], Who: c.ID}}
}

// isLate reports whether a step's findings would be outdated if a client came or left just after its dry run.
func (g *generator) isLate(do Action) bool {
	carried := []Action{Move, Revert, Assign, Rule, Apply, Drain, Upgrade}
	return g.risky && (g.Uncarried != "" || !slices.Contains(carried, do))
}
