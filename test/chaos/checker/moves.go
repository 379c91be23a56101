package checker

import (
	"slices"

	"github.com/turnout-mqtt/turnout/test/chaos/history"
)

// checkMoves: a move or a revert counts a connected device only if the target accepted it, and leaves none out.
func (t *truth) checkMoves() *Verdict {
	v := &Verdict{Invariant: "move counts are what the brokers saw"}
	tally := map[string]int{}
	for _, e := range t.byKind[history.MoveReport] {
		v.Checked++
		tally[e.Name]++
		there, came, stayed := t.countArrivals(e)
		lately := lookBack(e, t.limits.Notice)
		calm := e.Name != "stopped" && !t.hasFault(lately, hitsGateways) && !t.hasFault(lately, hitsNodes) &&
			!t.hasFault(lately, hitsDevices)
		if n := e.Moves; n.Arrived > there || n.Moved > len(e.Targets)-stayed ||
			calm && (n.Moved < came || n.Missing > len(e.Targets)-came) {
			v.add(t.world, e.At, "", "%s with %+v of %d devices, but %s had %d, and %d connected ones never got there",
				e.Name, *n, len(e.Targets), e.Cluster, there, stayed)
		}
	}
	v.Note = counts(tally)
	return v
}

// countArrivals counts the devices of a move that its target may have had, those that certainly came there, and those
// that never did although they were connected where the leader could see them.
func (t *truth) countArrivals(e history.Event) (there, came, stayed int) {
	during := lookBack(e, 0)
	for _, device := range e.Targets {
		before := t.findOpen(device, e.Call)
		atTarget := slices.DeleteFunc(t.findPossible(device, during), func(s *session) bool {
			return s.cluster != e.Cluster || t.lastSeen[s] < e.Call
		})
		switch {
		case len(atTarget) > 0:
			there++
			if before != nil && before.cluster != e.Cluster {
				came++
			}
		case before != nil && !t.isCutOff(during, before.gateway) && !t.hasFault(during, hitsDevices) &&
			!t.troubled(before.node, history.Node, e.Call, e.At):
			stayed++
		}
	}
	return there, came, stayed
}

// findOpen returns the session that both the device and its broker had at a time, or nil.
func (t *truth) findOpen(device string, at int64) *session {
	for _, s := range t.reached[device] {
		if used, ok := t.certain[s]; ok && used.from <= at && min(t.ended(s), t.lastSeen[s]) > at {
			return s
		}
	}
	return nil
}

// checkPlacements: until an operator steps in, a device reaches only the cluster that the registry named.
func (t *truth) checkPlacements() *Verdict {
	v := &Verdict{Invariant: "new devices went where the registry said"}
	for _, device := range sorted(t.placed) {
		for _, s := range t.reached[device] {
			if writes := t.writes[device]; len(writes) > 0 && writes[0].Call <= s.began {
				break
			}
			if v.Checked++; s.cluster != t.placed[device] && !t.standsIn(s, []string{t.placed[device]}) {
				v.add(t.world, s.began, device, "%s reached %s, but the registry said %s", device, s.cluster, t.placed[device])
			}
		}
	}
	return v
}
