package checker

import (
	"slices"

	"github.com/turnout-mqtt/turnout/test/chaos/history"
)

func handsOver(s *span) bool { return s.does(history.HandOver) }

// checkUpgrades: a session that a gateway had at the start of an upgrade goes on, unless something else ends it. Some
// sessions must have carried messages afterwards, or the upgrades proved nothing.
func (w *world) checkUpgrades() *Verdict {
	v := &Verdict{Invariant: "upgrades disconnect nobody"}
	tally := map[string]int{}
	for _, f := range w.spans {
		if !handsOver(f) {
			continue
		}
		tally["upgrades"]++
		upgraded := func(s *session) bool { return f.has(s.gateway, history.HandOver) }
		afterwards := func(e history.Event) bool { return e.At > f.mended }
		for _, a := range w.order {
			if a.accepted == 0 || a.accepted > f.from || !slices.ContainsFunc(w.of[a.key], upgraded) {
				continue
			}
			if a.lost >= f.from && a.lost <= f.over && w.broke(a) == "" {
				v.Checked++
				v.add(w, a.lost, a.device, "#%d, %s of %v, disconnected %s: %s", f.number, f.name, f.targets, a.device, a.why)
			} else if slices.ContainsFunc(a.received, afterwards) {
				v.Checked++
			}
		}
	}
	if v.Checked == 0 {
		v.add(w, w.end, "", "no session lived through an upgrade")
	}
	v.Note = counts(tally)
	return v
}
