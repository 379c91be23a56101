package application

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// A member that has connected or has missed a retained message is filled: the gateway lists its retained
// values and those of a member that has them all, and sends the difference through the lanes.

const (
	// fillRate is in values per second. Beyond 1,000, EMQX acknowledges a retained message and does not store it.
	fillRate  = 800
	fillRetry = 10 * time.Second
)

var errNotNow = errors.New("a member is not connected, or messages are waiting to cross")

// fillMembers fills one member after the other, until the Share ends.
func (sh *Share) fillMembers() {
	retryAt := map[fsm.Leg]time.Time{}
	for pause(sh.ctx, sh.srv.timers.retry) {
		sh.mu.Lock()
		for _, l := range slices.Clone(sh.legs) {
			m := sh.members[l]
			if m == nil || m.Filled && !m.doubted || !sh.isReady(l) || time.Now().Before(retryAt[l.place]) {
				continue
			}
			if source := sh.chooseSource(); source != nil && source != l {
				m.fillProblem = ""
				if filled := sh.tryFill(l, source); m.fillProblem != "" {
					retryAt[l.place] = time.Now().Add(fillRetry)
				} else if !filled {
					retryAt[l.place] = time.Now().Add(sh.srv.timers.check)
				}
			}
		}
		sh.retryRefusals()
		sh.mu.Unlock()
	}
}

func (sh *Share) isReady(l *leg) bool {
	return l.link != nil && l.subscribed && !l.retired && !sh.members[l].late && sh.ctx.Err() == nil
}

func (sh *Share) hasAllValues(l *leg) bool {
	m := sh.members[l]
	return m.Filled && !m.Outdated && !m.OnlyReceives && m.refused.isEmpty()
}

// chooseSource returns a connected member that has all values, or nil. If no member has, it appoints one.
func (sh *Share) chooseSource() *leg {
	legs := slices.DeleteFunc(slices.Clone(sh.legs), func(l *leg) bool { return l.retired })
	slices.SortFunc(legs, func(a, b *leg) int { return compareAge(a.place, b.place) })
	isFilled := func(l *leg) bool { return sh.members[l].Filled && !sh.members[l].Outdated }
	anyFilled := slices.ContainsFunc(legs, func(l *leg) bool { return isFilled(l) && !sh.members[l].OnlyReceives })
	for _, suits := range []func(*leg) bool{
		func(l *leg) bool { return sh.hasAllValues(l) && !sh.members[l].doubted },
		func(l *leg) bool { return isFilled(l) && !sh.members[l].doubted && !sh.members[l].OnlyReceives },
		func(l *leg) bool { return isFilled(l) && !sh.members[l].OnlyReceives },
		func(l *leg) bool { return !sh.members[l].Outdated && !sh.members[l].OnlyReceives && !anyFilled },
		func(l *leg) bool { return !sh.members[l].OnlyReceives && !anyFilled },
	} {
		if i := slices.IndexFunc(legs, func(l *leg) bool { return suits(l) && sh.isReady(l) }); i >= 0 {
			m := sh.members[legs[i]]
			m.partial = m.partial || !m.Filled
			m.noteFilled()
			return legs[i]
		}
	}
	return nil
}

func (m *member) noteFilled() {
	m.Filled, m.Outdated, m.missedTopics = true, false, nil
	m.fresh, m.doubted, m.emptied = false, false, false
}

// tryFill reports whether the member is filled. The caller holds the session's lock, which is released while waiting.
func (sh *Share) tryFill(l, source *leg) bool {
	m, from := sh.members[l], sh.members[source]
	setbacks := m.setbacks + from.setbacks
	sh.touched = map[string]bool{}
	defer func() { sh.touched = nil }()
	own, others, err := sh.listBoth(l, source)
	if err != nil {
		if !errors.Is(err, errNotNow) {
			m.fillProblem = err.Error()
		}
		return false
	}
	if m.setbacks+from.setbacks != setbacks {
		return false
	}
	guessed := len(others) == 0 && (m.guessed || !m.Filled)
	for topic := range sh.touched {
		delete(own, topic)
		delete(others, topic)
	}
	if m.Filled && len(own) == 0 && len(others) >= usualQueue/2 && !m.listsSlowly { // that is unlikely, so look again
		m.listsSlowly = true
		return false
	}
	plan := m.planFill(own, others, from.partial, sh.written)
	plan.toMember, plan.toOthers = from.dropDeleted(plan.toMember), m.dropDeleted(plan.toOthers)
	sh.sendValues(plan.toMember, source, func(to *leg) bool { return to == l })
	sh.sendValues(plan.toOthers, l, func(to *leg) bool { return to != l && sh.members[to].Filled })
	if !sh.flush(sh.ctx) || m.setbacks+from.setbacks != setbacks {
		return false
	}
	m.noteFilled()
	m.undecided, m.guessed = map[string]bool{}, guessed
	for _, topic := range plan.undecided {
		if !sh.touched[topic] {
			m.undecided[topic] = true
		}
	}
	m.Outdated = plan.hasLeftovers && len(m.undecided) > 0 // or the next gateway could copy them from here
	if sent := len(plan.toMember) + len(plan.toOthers); sent+len(plan.undecided) > 0 {
		sh.log.Info("retained values of shared topic copied", "broker", l.name, "values", sent, "different", len(plan.undecided))
	}
	return true
}

// dropDeleted leaves out the values of a member whose deletion it has yet to get.
func (m *member) dropDeleted(list []packet.Publish) []packet.Publish {
	return slices.DeleteFunc(list, func(p packet.Publish) bool {
		return len(p.Payload) > 0 && m.refused.topics[string(p.Topic)].deletes
	})
}

// listBoth lists two members between two flushes, so that a value which is crossing is in both listings or in sh.touched.
func (sh *Share) listBoth(a, b *leg) (ofA, ofB values, err error) {
	if !sh.flush(sh.ctx) {
		return nil, nil, errNotNow
	}
	if ofA, err = sh.listMember(a); err == nil {
		ofB, err = sh.listMember(b)
	}
	if err == nil && !sh.flush(sh.ctx) {
		err = errNotNow
	}
	return ofA, ofB, err
}

// listMember returns the values that a fill compares. Those of a device belong at its place, and move with it.
func (sh *Share) listMember(l *leg) (values, error) {
	found, err := sh.listAllValues(l)
	sh.mu.Unlock()
	defer sh.mu.Lock()
	maps.DeleteFunc(found, func(topic string, p storedValue) bool {
		return sh.isOfKnownDevice(topic) || isGatewayTopic(p.Topic)
	})
	return found, err
}

func (sh *Share) isOfKnownDevice(topic string) bool {
	_, known := sh.srv.opts.Tables.Device(sh.srv.opts.Router.DeviceKey(topic))
	return known
}

func (sh *Share) listAllValues(l *leg) (values, error) {
	k, c := l.link, sh.srv.opts.Tables.Topology().ClusterByID(l.place.Cluster)
	m, patience := sh.members[l], listingPause
	if k == nil || c == nil || m == nil {
		return nil, errNotNow
	}
	if m.listsSlowly && !m.emptied {
		patience = sh.srv.timers.stall
	}
	sh.mu.Unlock()
	defer sh.mu.Lock()
	found, err := sh.listValues(c, k, patience, func() { sh.doubtFills(m) })
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", l.name, err)
	}
	return found, nil
}

// doubtFills repeats the fills that took a member for empty, because its values have come late. It takes the session's lock.
func (sh *Share) doubtFills(slow *member) {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	slow.listsSlowly, slow.guessed = true, false
	slow.setbacks++
	for _, m := range sh.members {
		m.doubted, m.Filled = true, m.Filled && !m.guessed
	}
}

// sendValues leaves out the topics that have had a live message since the listing began.
func (sh *Share) sendValues(list []packet.Publish, from *leg, isTarget func(*leg) bool) {
	t := sh.srv.opts.Tables.Topology()
	for i, p := range list {
		sh.paceValues(i)
		if sh.touched[string(p.Topic)] || sh.ctx.Err() != nil {
			continue
		}
		c := sh.addValueCrossing(p, from)
		older := sh.listOlderShares(t, c)
		for _, to := range sh.legs {
			if isTarget(to) && !joinsAny(t, older, to.place) {
				sh.addCopy(c, sh.members[to].lane, to, c.mark)
			}
		}
		sh.review(c)
	}
}

// paceValues waits until the value with index i may be sent.
func (sh *Share) paceValues(i int) {
	if i%(fillRate/10) == fillRate/10-1 {
		sh.waitUntil(sh.ctx, time.Second/10, func() bool { return false })
		sh.waitUntil(sh.ctx, sh.srv.timers.hold, func() bool { return sh.heldBytes+sh.lateBytes < queueBytes })
	}
}

func (sh *Share) addValueCrossing(p packet.Publish, from *leg) *crossing {
	p.QoS = 1
	c := &crossing{
		Publish: p, origin: from, mark: mark{time.Now(), []fsm.Leg{from.place}}, cost: p.Size(mqtt.V5) + messageOverhead,
	}
	sh.addCrossing(c)
	return c
}
