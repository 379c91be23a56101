package application

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
)

// Each member has a lane for group messages, so a slow one holds up no other. The topic of a device goes through the lane
// of that device, which finds its place. Except for sendCopies, this file needs the session's lock.

// maxLateBytes bounds the messages that wait for unresponsive members after their own brokers have been acknowledged.
const maxLateBytes = 4 * queueBytes

// crossing is a message on its way from one member to the others.
type crossing struct {
	packet.Publish // without a mark
	origin         *leg
	retryFor       *leg // if set, the only member that gets a copy; see refusedValues
	receipt        receipt
	mark           mark
	rivalled       time.Time  // if set, the origin gets the message too; see Share.findRival
	overtaken      *lastWrite // see Share.findOvertaken
	hazards        packet.Hazards
	number         uint64
	cost           int
	copies         []*message
	open           int           // unfinished copies
	device         fsm.DeviceKey // through whose lane it goes, if any
	protected      bool          // only that lane uses it; see Share.protectAtOrigin
	cleansUp       bool          // its remaining copies only delete leftovers; see Share.deleteElsewhere
	unheard        bool          // it is the retry of a message that its device has missed
	home           *leg          // with cleansUp, the member of its device
	checkedFor     *leg          // see Share.repeatWaiting
	repeated       bool          // at its origin, by that
	parked         bool          // it has no copies yet; see loopWatch
	stuck          bool          // it is in member.stuck
	released       bool          // the origin has its acknowledgement
}

func (c *crossing) isFinished() bool { return c.open == 0 && !c.parked }

func (c *crossing) hasRival() bool { return !c.rivalled.IsZero() }

func (c *crossing) isFor(l *leg) bool { return c.retryFor == nil || c.retryFor == l }

// forwardNext takes the oldest message of a leg, unless it has to wait.
func (sh *Share) forwardNext(l *leg) bool {
	if next := l.inbox.first(); sh.heldBytes >= queueBytes || next.QoS > 0 && next.link == l.heldBack {
		return false
	}
	d := l.inbox.pop()
	l.chargeInbox(-d.cost)
	if d.QoS > 0 && d.link.resent {
		return true
	}
	c := &crossing{Publish: d.Publish, origin: l, receipt: receipt{d.link, d.ID, d.QoS}, cost: d.cost}
	earlier, marked := cutMark(&c.Publish)
	expired := !d.arrived.IsZero() && c.ReduceExpiry(time.Since(d.arrived))
	stays := expired || sh.stopReason != "" || isGatewayTopic(c.Topic) || marked && sh.hasCrossed(c, earlier)
	if sh.isCarried(c) {
		stays = true
		sh.restoreOverwritten(c)
	}
	if stays {
		c.receipt.send()
		return true
	}
	c.mark = mark{time.Now(), append(earlier.earlier, l.place)}
	newer := sh.demoteStaleValue(c)
	if sh.members[l].received++; c.Retain {
		c.rivalled, c.overtaken = sh.findRival(c), sh.findOvertaken(c)
		sh.noteValue(l, &c.Publish)
	}
	if sh.startCrossing(c); newer != nil {
		sh.startCrossing(&crossing{
			Publish: *newer, origin: l, receipt: receipt{link: d.link}, mark: c.mark, cost: maxKeptValue + messageOverhead,
		})
	}
	return true
}

func (sh *Share) startCrossing(c *crossing) {
	sh.addCrossing(c)
	if c.parked = sh.watchLoops(c); !c.parked {
		sh.dispatch(c)
	}
	sh.review(c)
}

// hasCrossed reports whether a marked message is a copy of one that another member has too. Messages cross only once,
// so shared topics form no loop and do not join the clusters of each other.
func (sh *Share) hasCrossed(c *crossing, m mark) bool {
	t, topic := sh.srv.opts.Tables.Topology(), string(c.Topic)
	if slices.Contains(m.earlier, c.origin.place) && sh.loops.hasIssued(&c.Publish, m.sent) && !mayBeCarried(t, c.Publish) {
		sh.stopLoop(c)
	}
	return slices.ContainsFunc(m.earlier, func(place fsm.Leg) bool {
		return sh.findLeg(place) != nil || slices.ContainsFunc(t.SharedTopics, func(other *fsm.SharedTopic) bool {
			return t.Joins(other, place) && packet.Matches(other.Filter, topic)
		})
	})
}

func (sh *Share) addCrossing(c *crossing) {
	sh.arrivals++
	c.number, c.hazards = sh.arrivals, c.FindHazards()
	sh.crossings.push(c)
	sh.heldBytes += c.cost
	c.origin.unacked++
}

func (sh *Share) dispatch(c *crossing) {
	if key := sh.srv.opts.Router.DeviceKey(string(c.Topic)); key != "" {
		c.device = key
		sh.addCopy(c, key, nil, c.mark)
		sh.continueRepeats(c)
	} else {
		sh.spread(c, nil, nil)
	}
}

// listOlderShares returns the shared topics that carry a message in place of this one, between their own members.
func (sh *Share) listOlderShares(t *fsm.Topology, c *crossing) (older []*fsm.SharedTopic) {
	for _, other := range t.SharedTopics {
		if other.ID < sh.topic.ID && t.Joins(other, c.origin.place) && packet.Matches(other.Filter, string(c.Topic)) {
			older = append(older, other)
		}
	}
	return older
}

func joinsAny(t *fsm.Topology, shares []*fsm.SharedTopic, place fsm.Leg) bool {
	return slices.ContainsFunc(shares, func(s *fsm.SharedTopic) bool { return t.Joins(s, place) })
}

// spread gives each other member a copy, except those that have taken one and those to skip.
func (sh *Share) spread(c *crossing, taken, skip []*leg) {
	t := sh.srv.opts.Tables.Topology()
	older, next := sh.listOlderShares(t, c), mark{c.mark.sent, append(make([]fsm.Leg, 0, 8), c.mark.earlier...)}
	c.copies = slices.Grow(c.copies, max(0, len(sh.legs)-1))
	for _, l := range sh.legs {
		if l != c.origin && (joinsAny(t, older, l.place) || slices.Contains(taken, l)) {
			next.earlier = append(next.earlier, l.place)
		}
	}
	for _, l := range sh.legs {
		to := sh.members[l]
		switch {
		case !c.isFor(l), slices.Contains(taken, l), slices.Contains(skip, l):
		case l == c.origin:
			// The value of another writer is about to replace this one at its own broker. So it goes there again, and
			// all members end with the same value.
			other := to.values[string(c.Topic)]
			if c.hasRival() || c.Retain && other != nil && len(other.takenBy) == 0 && !bytes.Equal(other.Payload, c.Payload) {
				sh.addCopy(c, to.lane, l, mark{c.mark.sent.Add(time.Microsecond), c.mark.earlier})
			}
		case l.link == nil && l.retired, joinsAny(t, older, l.place):
		case sh.isHopeless(l):
			sh.noteMiss(l, c, makeUnavailable(l.name+" does not answer"))
		default:
			if sh.addCopy(c, to.lane, l, next); !to.late {
				next.earlier = append(next.earlier, l.place)
			}
		}
	}
}

// isHopeless reports whether new messages no longer wait for a member.
func (sh *Share) isHopeless(l *leg) bool {
	// A leg that two gateways have just fought over counts as down since then, although it has worked in between.
	m := sh.members[l]
	return m.late && (sh.lateBytes >= maxLateBytes || sh.isLongDown(l.place) && time.Since(m.moved) > sh.srv.timers.hold)
}

// addCopy puts a copy into a lane. Without a target, the lane is that of a device.
func (sh *Share) addCopy(c *crossing, lane fsm.DeviceKey, target *leg, with mark) {
	m := &message{
		Publish: c.Publish, cost: c.cost, arrived: c.mark.sent, deadline: time.Now().Add(sh.srv.timers.hold),
		crossing: c, target: target, fixed: target != nil,
	}
	with.addTo(&m.Publish)
	c.copies, c.open = append(c.copies, m), c.open+1
	if m.fixed && m.Retain {
		sh.members[target].values[string(m.Topic)] = m
	}
	if m.fixed && c.device != "" {
		sh.members[target].ahead[string(m.Topic)] = m
	}
	sh.enterLane(lane, m)
}

// sendCopies makes one attempt for the first messages of a lane, like [session.sendMessages]. It takes the session's lock.
func (sh *Share) sendCopies(key fsm.DeviceKey, messages []*message) {
	if messages = sh.dropLateWills(key, messages); len(messages) == 0 {
		return
	}
	first := messages[0]
	var places []fsm.Leg
	if !first.fixed {
		// Without a place, all members get the message. At a session that the device has left, it would overtake others.
		limit := sh.srv.timers.ask
		if sh.srv.opts.Tables.StoredSession(key, fsm.Tenant{}).At.Cluster != 0 {
			limit = sh.srv.timers.hold / 2 // longer than a thawed gateway waits for the tables
		} else if first.Retain {
			limit = sh.srv.timers.straggler
		}
		ctx, cancel := context.WithTimeout(sh.legsCtx, limit)
		defer cancel()
		found, done, err := sh.opts.RouteToDevice(ctx, string(first.Topic), first.Retain)
		if done != nil {
			defer done()
		}
		if err == nil {
			places = found
		}
	}
	sh.mu.Lock()
	if !first.fixed && len(places) == 0 {
		sh.spreadInOrder(messages)
		sh.mu.Unlock()
		return
	}
	b := &batch{session: sh.session, done: make(chan struct{})}
	for _, m := range messages {
		legs := []*leg{m.target}
		if m.failure = (outcome{}); !m.fixed {
			legs = sh.aimAtDevice(key, m, places)
		}
		if _, expired := m.age(); expired || sh.isObsolete(m) {
			continue
		}
		if !m.fixed {
			legs = sh.avoidOvertaking(m, legs)
		}
		if m.target != nil && sh.members[m.target] != nil && sh.isHopeless(m.target) {
			m.deadline = time.Time{}
		}
		b.addMessage(m, legs)
		sh.review(m.crossing)
	}
	b.start()
	sh.mu.Unlock()
	b.await()
	if !first.fixed {
		sh.noteRetained(key, messages)
		sh.protectAtOrigin(key, messages)
	}
}

// spreadInOrder sends messages to all members, because their topic is that of a group or their device may be anywhere.
// It waits for the members that answer. For the others, see avoidOvertaking.
func (sh *Share) spreadInOrder(messages []*message) {
	for _, m := range messages {
		m.failure, m.target, m.replaced = outcome{}, nil, true
		sh.spread(m.crossing, nil, nil)
	}
	last := messages[len(messages)-1].crossing
	sh.waitUntil(sh.legsCtx, sh.srv.timers.hold, func() bool { return sh.waitsOnlyForLate(last) })
}

// finishCopy counts a copy that gets no other attempt.
func (sh *Share) finishCopy(m *message) {
	c := m.crossing
	sh.deleteElsewhere(m)
	for _, l := range m.takenBy {
		if to := sh.members[l]; to != nil {
			if to.sent++; m.Retain && !to.storeRate.Allow() {
				to.unsure = time.Now()
			}
			if m.Retain {
				to.refused.noteSent(m)
			}
			if m.QoS > 0 && to.refusal.topic == string(m.Topic) {
				to.refusal = lastRefusal{}
			}
		}
	}
	if to := sh.members[m.target]; to != nil && m.Retain && to.values[string(m.Topic)] == m {
		delete(to.values, string(m.Topic))
	}
	if to := sh.members[m.target]; to != nil && to.ahead[string(m.Topic)] == m {
		delete(to.ahead, string(m.Topic))
	}
	if to := sh.members[m.target]; to != nil && m.failure.reason == reasonBroker {
		to.refusal = lastRefusal{string(m.Topic), time.Now()}
	}
	m.finished = true
	c.open--
	switch {
	case m.failure.reason == "":
		sh.planRepeat(m)
	case c.retryFor != nil: // the first refusal has counted as a miss
		if m.failure.reason == reasonUnavailable {
			sh.noteRefusedCopy(c.retryFor, m)
		}
	case sh.legsCtx.Err() != nil && !c.released && c.receipt.qos > 0:
		return // the origin sends it to the next gateway
	default:
		sh.noteMiss(m.target, c, m.failure)
	}
	if sh.journalHeld(c); c.released && c.open == 0 {
		sh.lateBytes -= c.cost
	}
	sh.review(c)
}

// findAwaited returns the member for which a copy waits, or nil. A device's lane routes only its first copies.
func (sh *Share) findAwaited(m *message) *leg {
	if m.target != nil || m.finished || m.replaced {
		return m.target
	}
	return sh.outbound.lanes[m.crossing.device].messages[0].target
}

func (sh *Share) waitsOnlyForLate(c *crossing) bool {
	return !slices.ContainsFunc(c.copies, func(m *message) bool {
		to := sh.members[sh.findAwaited(m)]
		return !m.finished && !m.replaced && (to == nil || !to.late)
	})
}

// noteMiss counts a message that a member will not get.
func (sh *Share) noteMiss(l *leg, c *crossing, why outcome) {
	to, p := sh.members[l], &c.Publish
	if to == nil {
		return
	}
	to.Missed++
	if time.Now().UnixMilli()-to.LossMillis >= 1000 {
		sh.noteLoss(to, fmt.Sprintf("missed a message on %.128q: %s", p.Topic, why.text))
	}
	if p.Retain && why.reason == reasonUnavailable {
		to.noteMissedValue(string(p.Topic))
		if sh.isOfKnownDevice(string(p.Topic)) || len(p.Payload) == 0 { // a fill leaves the first out, and cannot list the second
			sh.noteMissedWrite(l, c)
		}
	}
}
