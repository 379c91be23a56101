package application

import (
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
)

// A carry copies a device's retained values from its old broker. It knows of newer ones only from the journal, so the
// Share defends those. Except for protectAtOrigin, this file needs the session's lock.

// isCarried reports whether a message is a device's value that a carry has brought to its new broker. It must not go back to
// the old one, which may have a newer value by now.
func (sh *Share) isCarried(c *crossing) bool {
	return c.Retain && c.CutRetainedMark() && sh.isOfKnownDevice(string(c.Topic))
}

// restoreOverwritten arranges for a value to replace a carried one, if it had not reached the old broker when the carry read
// that. An older write does not count, because the carried value may be one that no gateway has seen.
func (sh *Share) restoreOverwritten(carried *crossing) {
	last, sum := sh.written[string(carried.Topic)], crc32.ChecksumIEEE(carried.Payload)
	switch newer := sh.findUnfinished(last.number); {
	case last.sum == sum:
	case last.missed, newer == nil && last.number != 0 && time.Since(last.at) < 2*sh.srv.timers.hold:
		value := refusedValue{origin: last.origin, sent: last.at, sum: last.sum, former: sum, deletes: last.deletes}
		sh.members[carried.origin].refused.remove(string(carried.Topic)) // or its former value would stay
		sh.members[carried.origin].refused.put(string(carried.Topic), value)
	case newer != nil && newer.origin == carried.origin: // one from another member follows its device anyway
		newer.rivalled = time.Now()
	}
}

// describeMiss returns the retry of a value for a member that is away.
func (sh *Share) describeMiss(l *leg, c *crossing) refusedValue {
	topic := string(c.Topic)
	v := refusedValue{
		origin: c.origin, sent: c.mark.sent, sum: crc32.ChecksumIEEE(c.Payload), deletes: len(c.Payload) == 0,
		unheard: l.serves(sh.findSession(topic).At),
	}
	if last := sh.written[topic]; last.number == c.number {
		v.former = last.former
	}
	v.wins = v.former == 0 || c.cleansUp && l != c.home // a publisher's leftover can have any age
	if earlier, known := sh.members[l].refused.topics[topic]; known {
		v.former, v.wins = earlier.former, earlier.wins
	}
	return v
}

// planRepeat lets a delivered value follow the queue that its device has left at an absent member. See followDevices.
func (sh *Share) planRepeat(m *message) {
	c, tables := m.crossing, sh.srv.opts.Tables
	if !m.Retain || !sh.journal.inUse || m.fixed || m.replaced || c.retryFor != nil {
		return
	}
	t, topic := tables.Topology(), string(c.Topic)
	for _, place := range sh.listWaitingSessions(t, c.device) {
		l := sh.findLeg(place)
		if from := sh.members[l]; from == nil || from.AwayMicros == 0 || l == c.origin || slices.Contains(m.takenBy, l) {
			continue
		}
		if sh.mayHear(c.device, topic) {
			v := sh.describeMiss(l, c)
			v.unheard, v.passedTo = true, sh.findLegAt(t, sh.findSession(topic).At)
			sh.members[l].refused.put(topic, v)
		}
	}
}

// mayHear reports whether a device may subscribe to a topic. The tables lack its client ID, so a filter with that may match.
func (sh *Share) mayHear(key fsm.DeviceKey, topic string) bool {
	const unknownID = "\x01"
	filters, complete := sh.srv.opts.Tables.Subscriptions(fsm.SessionOwner{Key: key, ClientID: unknownID})
	return !complete || slices.ContainsFunc(filters, func(s fsm.Subscription) bool {
		before, _, hasID := strings.Cut(s.Filter, unknownID)
		if hasID {
			s.Filter = before[:strings.LastIndex(before, "/")+1] + "#"
		}
		return packet.Matches(s.Filter, topic)
	})
}

func (sh *Share) findLegAt(t *fsm.Topology, at fsm.Place) *leg {
	if c := t.ClusterByID(at.Cluster); c != nil {
		return sh.findLeg(c.LegOf(at.Node))
	}
	return nil
}

func (sh *Share) noteMissedWrite(l *leg, c *crossing) {
	sh.members[l].refused.put(string(c.Topic), sh.describeMiss(l, c))
	if last := sh.written[string(c.Topic)]; last.number == c.number {
		last.missed = true
		sh.written[string(c.Topic)] = last
	}
}

func (sh *Share) findSession(topic string) fsm.StoredSession {
	return sh.srv.opts.Tables.StoredSession(sh.srv.opts.Router.DeviceKey(topic), fsm.Tenant{})
}

// followDevices passes the values that devices have missed at a member on to their new members. It does so when a device
// arrives, and again when the carry has ended, because the old queue can end with an older value.
func (sh *Share) followDevices(from *leg) {
	if sh.members[from] == nil {
		return
	}
	t, r, began := sh.srv.opts.Tables.Topology(), &sh.members[from].refused, time.Now()
	for topic, v := range r.topics {
		if !v.unheard || sh.isReplaced(topic, v) {
			continue
		}
		stored := sh.findSession(topic)
		to := sh.findLegAt(t, stored.At)
		if to == from {
			to = nil
		}
		isCarried := to != nil && !slices.ContainsFunc(stored.Left, func(left fsm.LeftPlace) bool {
			return from.serves(left.Place) &&
				(left.Outcome.Waiting() || left.Retained == fsm.RetainedFailed && t.CanCopyRetained(left, stored.At))
		})
		if to == v.passedTo && !isCarried {
			continue
		}
		if v.passedTo = nil; to != nil {
			passed := v
			passed.wins = v.wins || sh.members[to].left.Before(v.sent) // no outage since has hidden a write there
			sh.members[to].refused.put(topic, passed)
		}
		if v.unheard = !isCarried; v.unheard {
			v.passedTo = to
		}
		r.put(topic, v)
	}
	r.followAt = time.Now().Add(max(sh.srv.timers.check, 50*time.Since(began)))
}

// protectAtOrigin keeps a late copy from undoing a value that was published at the device's new broker. The copy would take
// one from before the device's arrival for a leftover.
func (sh *Share) protectAtOrigin(key fsm.DeviceKey, messages []*message) {
	opts, m := &sh.srv.opts, messages[len(messages)-1] // they have one topic and one retain flag
	if opts.NoteRetained == nil || !m.Retain || m.crossing.protected || !opts.Tables.Topology().CarriesSessions() {
		return
	}
	if at := opts.Tables.StoredSession(key, fsm.Tenant{}).At; m.crossing.origin.serves(at) {
		m.crossing.protected = true
		opts.NoteRetained(sh.legsCtx, fsm.SessionOwner{Key: key}, at, string(m.Topic), nil) // no payload always counts as a change
	}
}

// deleteElsewhere passes a deletion on once its device's lane is done with it, because any member may have a value. It skips
// the sessions that the device has yet to fetch, which could deliver the deletion after a newer value.
func (sh *Share) deleteElsewhere(m *message) {
	if m.fixed || m.replaced || !isDeletion(m) {
		return
	}
	opts, skip := &sh.srv.opts, []*leg{m.target}
	for _, place := range sh.listWaitingSessions(opts.Tables.Topology(), opts.Router.DeviceKey(string(m.Topic))) {
		skip = append(skip, sh.findLeg(place))
	}
	m.crossing.cleansUp, m.crossing.home = true, m.target
	sh.spread(m.crossing, m.takenBy, skip)
}

// isObsolete reports whether a copy of deleteElsewhere could hit a newer value, which a carry may have brought to its member.
func (sh *Share) isObsolete(m *message) bool {
	return m.crossing.cleansUp && sh.written[string(m.Topic)].number > m.crossing.number
}
