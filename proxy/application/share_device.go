package application

import (
	"fmt"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// This file picks the members for a message to one device, which has several sessions while it is carried. It needs the
// session's lock.

// aimAtDevice returns the members that need a message for a device.
func (sh *Share) aimAtDevice(key fsm.DeviceKey, m *message, places []fsm.Leg) (legs []*leg) {
	t, c := sh.srv.opts.Tables.Topology(), m.crossing
	older, repeats, present := sh.listOlderShares(t, c), false, len(places)
	// A device that is just arriving at the origin may have subscribed too late. It still fetches its former session,
	// which keeps the order. If that broker stays down, the origin gets the message again.
	// With QoS 0, a device that is still connecting may miss a message, and must not get it twice.
	if m.QoS > 0 && slices.Contains(places, c.origin.place) {
		if former, needed := sh.findFormerPlace(t, key, c); needed {
			l := sh.findLeg(former)
			if sh.isTooLate(l, m) {
				// A device that arrived before this gateway took the topic must not get every message twice.
				sawArrival := m.target != nil || c.number <= sh.arrived[key].number
				if sawArrival && len(older) == 0 {
					sh.noteLateCopy(l, m)
					// An older value must not replace a newer one.
					repeats = !m.Retain && !c.repeated || m.Retain && sh.written[string(m.Topic)].number == c.number
				}
			} else if !slices.Contains(places, former) {
				places = append(slices.Clip(places), former)
			}
		}
	} else if l := sh.findFetchedBefore(t, key, m); l != nil && !slices.Contains(places, l.place) {
		// The device has moved on again. It fetches the origin's queue before that of its new place.
		if sh.isTooLate(l, m) {
			sh.noteLateCopy(l, m)
		} else {
			places = append(slices.Clip(places), l.place)
		}
	}
	if m.QoS > 0 && m.Retain && c.retryFor == nil && !slices.Contains(places, c.origin.place) {
		// The next value may come from the new place, and its copy for the former session must not overtake this one.
		former, needed := sh.findFormerPlace(t, key, c)
		if l := sh.findLeg(former); needed && l != nil && l.link != nil && !sh.members[l].late && !slices.Contains(places, former) {
			places = append(slices.Clip(places), former)
		}
	}
	if repeats {
		if m.Retain {
			c.rivalled = time.Now() // a newer value that is just on its way must follow the repeat
		}
		cutMark(&m.Publish)
		c.mark.repeatAt(c.origin.place).addTo(&m.Publish)
	}
	m.target, m.former = nil, places[present:]
	for _, place := range places {
		if l := sh.findLeg(place); l != nil && c.isFor(l) && (l != c.origin || repeats || c.hasRival() || l == c.retryFor) && !joinsAny(t, older, place) {
			if legs = append(legs, l); m.target == nil || l.link == nil {
				m.target = l
			}
		}
	}
	return legs
}

// avoidOvertaking leaves those members to the next attempt whose own lanes still have an earlier message on the topic.
func (sh *Share) avoidOvertaking(m *message, legs []*leg) []*leg {
	return slices.DeleteFunc(legs, func(l *leg) bool {
		to := sh.members[l]
		waits := to != nil && l.link != nil && to.ahead[string(m.Topic)] != nil
		if waits {
			m.target, m.failure = l, makeUnavailable(l.name+" has not taken an earlier message")
		}
		return waits
	})
}

// isTooLate reports whether a copy must stop waiting for a device's former broker, which may be nil.
func (sh *Share) isTooLate(l *leg, m *message) bool {
	return sh.members[l] == nil || l.link == nil && (sh.isHopeless(l) || time.Until(m.deadline) < sh.srv.timers.hold/10)
}

func (sh *Share) noteLateCopy(l *leg, m *message) {
	if down := sh.members[l]; down != nil {
		sh.noteLoss(down, fmt.Sprintf("missed a message on %.128q, which its device may get late or twice", m.Topic))
	}
}

// findFetchedBefore is findFormerPlace for a message whose origin the device has left too. It returns nil if no session
// before that one needs a copy.
func (sh *Share) findFetchedBefore(t *fsm.Topology, key fsm.DeviceKey, m *message) *leg {
	if m.QoS == 0 || !t.CarriesSessions() {
		return nil
	}
	stored := sh.srv.opts.Tables.StoredSession(key, fsm.Tenant{})
	waitsAt := func(l *leg) func(fsm.LeftPlace) bool {
		return func(left fsm.LeftPlace) bool { return left.Outcome.Waiting() && l.serves(left.Place) }
	}
	stored.Left = stored.Left[:max(0, slices.IndexFunc(stored.Left, waitsAt(m.crossing.origin)))]
	if m.target != nil && slices.ContainsFunc(stored.Left, waitsAt(m.target)) {
		return m.target
	}
	if former, needed := sh.chooseFormerPlace(t, key, m.crossing, &stored); needed && !slices.Contains(sh.arrived[key].gaps, former) {
		return sh.findLeg(former)
	}
	return nil
}

// listWaitingSessions returns the places of the sessions that a device has yet to fetch, oldest first.
func (sh *Share) listWaitingSessions(t *fsm.Topology, key fsm.DeviceKey) (waiting []fsm.Leg) {
	for _, left := range sh.srv.opts.Tables.StoredSession(key, fsm.Tenant{}).Left {
		if c := t.ClusterByID(left.Cluster); c != nil && left.Outcome.Waiting() {
			waiting = append(waiting, c.LegOf(left.Node))
		}
	}
	return waiting
}

// findFormerPlace returns the member with the session that a device has left last, if that needs a copy of a message.
//
// The device fetches that session first. So the copies must have no gap, or a later one would overtake the message in
// the gap. That is why the tables say when they end: the next gateway that carries the topic must not begin again.
func (sh *Share) findFormerPlace(t *fsm.Topology, key fsm.DeviceKey, c *crossing) (_ fsm.Leg, needed bool) {
	if !t.CarriesSessions() {
		return fsm.Leg{}, false
	}
	stored := sh.srv.opts.Tables.StoredSession(key, fsm.Tenant{})
	return sh.chooseFormerPlace(t, key, c, &stored)
}

func (sh *Share) chooseFormerPlace(t *fsm.Topology, key fsm.DeviceKey, c *crossing, stored *fsm.StoredSession) (_ fsm.Leg, needed bool) {
	for _, left := range slices.Backward(stored.Left) {
		former := t.ClusterByID(left.Cluster)
		if !left.Outcome.Waiting() || left.Crossed || former == nil || !former.Name.In(sh.topic.Clusters) {
			continue
		}
		place, since := former.LegOf(left.Node), sh.arrived[key]
		l := sh.findLeg(place)
		if since.at.Cluster != 0 && since.at == stored.At && c.number > since.number && (since.skipped || l == nil || l.link == nil) {
			if !since.skipped {
				since.skipped, sh.skipped = true, time.Now()
			}
			if !slices.Contains(since.gaps, place) {
				since.gaps = append(since.gaps, place)
			}
			sh.arrived[key] = since
			break
		}
		return place, true
	}
	return fsm.Leg{}, false
}

// hasUnrecordedSkip reports whether the next gateway would resume the copies for a former session that has just missed one.
func (sh *Share) hasUnrecordedSkip() bool {
	if time.Since(sh.skipped) > 2*sh.srv.timers.hold {
		return false
	}
	needsCopies := func(left fsm.LeftPlace) bool { return left.Outcome.Waiting() && !left.Crossed }
	for key, since := range sh.arrived {
		if since.skipped && slices.ContainsFunc(sh.srv.opts.Tables.StoredSession(key, fsm.Tenant{}).Left, needsCopies) {
			return true
		}
	}
	return false
}
