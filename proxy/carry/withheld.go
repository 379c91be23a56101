package carry

import (
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// withheld is the unrecorded arrival of a login that the old broker has refused. It may be that of somebody else with the
// device's client identifier, or of the device with a new password. The connection becomes the device's session only if
// it subscribes to one of the device's filters, and so shows that it waits for those messages. The old queue stays even then.
type withheld struct {
	arrival fsm.SessionChange
	filters []fsm.Subscription // none: any filter counts
}

// withholdSession leaves everything at the holder.
func (t *transfer) withholdSession() {
	t.refused, t.notes.admit = true, nil
	t.endBacklog()
	for _, s := range t.sources {
		if s.state < leaving {
			s.leave(fsm.CarryInterrupted)
		}
	}
	t.notes.record(fsm.SessionChange{From: t.holder.place, Left: t.holder.place, Outcome: fsm.CarryRefused})
	t.notes.withholdArrival(t.carrier.tables, t.holder.place, t.arrived.Clean)
}

func (n *notes) withholdArrival(tables *fsm.Tables, from fsm.Place, clean bool) {
	n.withheld = &withheld{arrival: fsm.SessionChange{
		Owner: n.owner, At: n.at, From: from, Connect: true, Clean: clean, Reset: n.version != mqtt.V31,
		Left: from, Outcome: fsm.CarryRefused,
	}}
	if filters, complete := tables.Subscriptions(n.owner); complete {
		n.withheld.filters = filters
	}
}

// releaseArrival records the arrival if a change calls for that, and reports whether it did.
func (n *notes) releaseArrival(c *fsm.SessionChange) bool {
	w := n.withheld
	isOfDevice := func(s fsm.Subscription) bool {
		return len(w.filters) == 0 || slices.ContainsFunc(w.filters, func(f fsm.Subscription) bool { return f.Filter == s.Filter })
	}
	if !slices.ContainsFunc(c.Subscribe, isOfDevice) {
		w.arrival.Incomplete = true // the tables would ignore this change
		return false
	}
	n.ledger.Note(w.arrival, nil)
	n.withheld = nil
	return true
}
