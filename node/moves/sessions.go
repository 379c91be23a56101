package moves

import (
	"slices"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// reportSessions returns nil for a move that carries no sessions.
func reportSessions(counts []fsm.CarryCount) *client.MoveSessions {
	if len(counts) == 0 {
		return nil
	}
	out := &client.MoveSessions{}
	add := func(about, reason, detail string, devices int) {
		i := slices.IndexFunc(out.Reasons, func(r client.CarryReason) bool {
			return r.About == about && r.Reason == reason && r.Detail == detail
		})
		if i < 0 {
			i = len(out.Reasons)
			out.Reasons = append(out.Reasons, client.CarryReason{About: about, Reason: reason, Detail: detail})
		}
		out.Reasons[i].Devices += devices
	}
	for _, c := range counts {
		switch {
		case c.Session == fsm.CarryDone:
			out.Carried += c.Devices
		case c.Session.Waiting():
			out.Waiting += c.Devices
			add("waiting", c.Session.String(), c.Session.Explain(), c.Devices)
		default:
			out.NotCarried += c.Devices
			add("not_carried", c.Session.String(), c.Session.Explain(), c.Devices)
		}
	}
	for _, c := range counts {
		if c.Retained == fsm.RetainedCopied && mayLackFilters(c.Session) {
			add("retained", c.Retained.String(), "those on its device topics were copied; topics without its key may stay behind", c.Devices)
		} else if c.Retained != 0 {
			add("retained", c.Retained.String(), c.Retained.Explain(), c.Devices)
		}
	}
	return out
}

// mayLackFilters reports whether a copy did not know all that the device subscribes to.
func mayLackFilters(o fsm.CarryOutcome) bool {
	return o == fsm.CarryNoSession || o == fsm.CarryUnknownSubscriptions
}
