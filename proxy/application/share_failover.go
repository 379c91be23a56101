package application

import (
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
)

// A device that fails over misses what was published at its new member before it subscribed there. The copies for its former
// session wait for a broker that may stay down, or return empty. So the new member gets these messages again as soon as the
// device has subscribed. The carry holds them behind the old queue. This file needs the session's lock.

// beginRepeats is called when a device has its subscriptions at a place. The repeats end when that arrival has a number.
func (sh *Share) beginRepeats(key fsm.DeviceKey, at fsm.Place) {
	if last := sh.arrived[key]; last.at != at && sh.findFailover(key) != nil {
		last.repeats = true
		sh.noteArrival(key, last)
		sh.repeatWaiting(key)
	}
}

// continueRepeats sees each new message for a device. One that may have overtaken a repeat must follow it again.
func (sh *Share) continueRepeats(c *crossing) {
	origin := sh.members[c.origin]
	if sh.arrived[c.device].repeats || origin != nil && origin.ahead[string(c.Topic)] != nil {
		sh.repeatWaiting(c.device)
	}
}

// findFailover returns the new member of a device whose copies wait for a member that does not answer, and otherwise nil.
func (sh *Share) findFailover(key fsm.DeviceKey) *leg {
	t, stored := sh.srv.opts.Tables.Topology(), sh.srv.opts.Tables.StoredSession(key, fsm.Tenant{})
	isAway := func(left fsm.LeftPlace) bool {
		l := sh.findLegAt(t, left.Place)
		return left.Outcome.Waiting() && !left.Crossed && l != nil && (l.link == nil || sh.members[l].late) && !sh.isHopeless(l)
	}
	if !slices.ContainsFunc(stored.Left, isAway) {
		return nil
	}
	return sh.findLegAt(t, stored.At)
}

// repeatWaiting repeats the messages in a device's lane, each once. A repeat is not retained, or it could replace a newer value.
func (sh *Share) repeatWaiting(key fsm.DeviceKey) {
	q := sh.outbound.lanes[key]
	if q == nil || sh.closing {
		return
	}
	t, present, first := sh.srv.opts.Tables.Topology(), sh.findFailover(key), len(q.messages)
	for present != nil && first > 0 && q.messages[first-1].crossing.checkedFor != present {
		first--
	}
	for _, m := range q.messages[first:] {
		c := m.crossing
		c.checkedFor = present
		if c.origin == present && m.QoS > 0 && !m.finished && !m.replaced && !c.repeated && len(sh.listOlderShares(t, c)) == 0 {
			c.repeated, c.Retain = true, false
			sh.addCopy(c, sh.members[present].lane, present, c.mark.repeatAt(present.place))
			c.Retain = m.Retain
		}
	}
}
