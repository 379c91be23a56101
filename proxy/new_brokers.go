package proxy

import (
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// A new broker drops messages until applications and shared topics have subscribed there. So its first devices wait.
const (
	// maxSubscriberWait bounds the wait for subscribers that record their progress in the tables.
	maxSubscriberWait = 2 * time.Second
	// cleanSubscriberWait is the head start of applications with clean sessions, which record nothing.
	cleanSubscriberWait = 300 * time.Millisecond
	newBrokerPoll       = 50 * time.Millisecond
)

// newBrokers knows until when CONNECTs to each broker must wait.
type newBrokers struct {
	servesApplications bool
	until              atomic.Pointer[map[fsm.Leg]time.Time] // immutable; nil until a broker is new

	// Only for followTopology, whose calls do not overlap.
	last  *fsm.Topology
	added map[fsm.Leg]time.Time
}

// followTopology must see a topology before devices are routed by it. current is false while the gateway replays old
// changes, whose brokers are not new.
func (b *newBrokers) followTopology(now time.Time, t *fsm.Topology, current bool) {
	maps.DeleteFunc(b.added, func(_ fsm.Leg, at time.Time) bool { return now.Sub(at) >= maxSubscriberWait })
	if current && b.last != nil {
		for _, c := range t.Clusters {
			if old := b.last.ClusterByID(c.ID); old != c {
				b.noteAddedLegs(now, old, c)
			}
		}
	}
	if b.last = t; b.added == nil {
		return
	}
	until := map[fsm.Leg]time.Time{}
	for leg, at := range b.added {
		if lacksSubscriber(t, leg) || b.risksRepeats(t, leg) {
			until[leg] = at.Add(maxSubscriberWait)
		} else if b.servesApplications {
			until[leg] = at.Add(cleanSubscriberWait)
		}
	}
	b.until.Store(&until)
}

// noteAddedLegs compares two versions of a cluster. old may be nil.
func (b *newBrokers) noteAddedLegs(now time.Time, old, c *fsm.Cluster) {
	known := map[fsm.Leg]bool{}
	if old != nil {
		for _, leg := range old.Legs() {
			known[leg] = true
		}
	}
	if b.added == nil {
		b.added = map[fsm.Leg]time.Time{}
	}
	for _, leg := range c.Legs() {
		if !known[leg] {
			b.added[leg] = now
		}
	}
}

// lacksSubscriber reports whether a shared topic or a connected application has yet to subscribe at a broker.
func lacksSubscriber(t *fsm.Topology, leg fsm.Leg) bool {
	c := t.ClusterByID(leg.Cluster)
	topicLacks := func(s *fsm.SharedTopic) bool {
		_, joined := s.Member(leg)
		return !joined && s.Stopped == "" && c.Name.In(s.Clusters)
	}
	applicationLacks := func(a *fsm.Application) bool {
		if a.Left != 0 || len(a.Filters) == 0 || !c.Name.In(a.Clusters) {
			return false
		}
		state := a.Leg(leg)
		return state == nil || !state.Subscribed
	}
	return c != nil && (slices.ContainsFunc(t.SharedTopics, topicLacks) || slices.ContainsFunc(t.Applications, applicationLacks))
}

// risksRepeats reports whether applications would hear a broker's first shared messages twice. Because clocks differ, an
// application skips the copies of a message only if it had subscribed at the origin a second earlier.
func (b *newBrokers) risksRepeats(t *fsm.Topology, leg fsm.Leg) bool {
	isShared := func(s *fsm.SharedTopic) bool { return s.Stopped == "" && t.Joins(s, leg) }
	return (b.servesApplications || len(t.Applications) > 0) && slices.ContainsFunc(t.SharedTopics, isShared)
}

// holdsDevices may be called by any goroutine.
func (b *newBrokers) holdsDevices(now time.Time, leg fsm.Leg) bool {
	until := b.until.Load()
	return until != nil && now.Before((*until)[leg])
}

// awaitSubscribers reports whether the CONNECT now waits, because its broker is new. It leaves time for the attempt.
func (p *pendingConn) awaitSubscribers() bool {
	now, d := p.ls.loop.Now(), &p.decision
	if !p.g.newBrokers.holdsDevices(now, d.Cluster.LegOf(d.Candidates()[0].ID)) || p.deadline.Sub(now) < maxSubscriberWait {
		return false
	}
	p.waiting = true
	p.arm(newBrokerPoll)
	return true
}
