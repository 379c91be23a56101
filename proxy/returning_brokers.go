package proxy

import (
	"bytes"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// Devices can find a restarted broker before its shared topics do. Their first messages would then not cross, or would count
// as leftovers from before the outage. So their CONNACKs wait, since only a CONNACK shows that the broker is back.

// returningBrokers knows the brokers that a shared topic has lost.
type returningBrokers struct {
	outages atomic.Pointer[map[fsm.Leg]*brokerOutage] // immutable; nil if there is none
}

type brokerOutage struct {
	began    int64                     // the latest [fsm.ShareMember.AwayMicros]
	accepted atomic.Pointer[time.Time] // when the broker first accepted a device of this gateway again
}

// followTopology must not overlap with itself.
func (b *returningBrokers) followTopology(t *fsm.Topology) {
	outages := map[fsm.Leg]*brokerOutage{}
	for _, s := range t.SharedTopics {
		for _, m := range s.Members {
			if m.AwayMicros == 0 || s.Stopped != "" || outages[m.Leg] != nil && outages[m.Leg].began >= m.AwayMicros {
				continue
			}
			if outages[m.Leg] = b.findOutage(m.Leg); outages[m.Leg] == nil || outages[m.Leg].began < m.AwayMicros {
				outages[m.Leg] = &brokerOutage{began: m.AwayMicros}
			}
		}
	}
	if len(outages) == 0 {
		b.outages.Store(nil)
	} else {
		b.outages.Store(&outages)
	}
}

func (b *returningBrokers) findOutage(leg fsm.Leg) *brokerOutage {
	if outages := b.outages.Load(); outages != nil {
		return (*outages)[leg]
	}
	return nil
}

// holdsAccepted reports whether a device that a broker has accepted must wait. A shared topic that cannot log in delays only
// the first devices. Any goroutine may call it.
func (b *returningBrokers) holdsAccepted(now time.Time, leg fsm.Leg) bool {
	o := b.findOutage(leg)
	if o == nil {
		return false
	}
	if o.accepted.Load() == nil {
		o.accepted.CompareAndSwap(nil, new(now))
	}
	return now.Sub(*o.accepted.Load()) < maxSubscriberWait
}

// awaitSharedTopics reports whether the CONNACK now waits. The timer then calls handOver again.
func (p *pendingConn) awaitSharedTopics() bool {
	now, u := p.ls.loop.Now(), &p.attempt
	if !p.g.returning.holdsAccepted(now, p.decision.Cluster.LegOf(u.node.ID)) || p.deadline.Sub(now) < maxSubscriberWait {
		return false
	}
	if p.dev.PeerEnded() { // its next connection must not overtake this one
		return false
	}
	if p.stage != stageRecord {
		p.stage, u.answer = stageRecord, bytes.Clone(u.answer) // it may point into the loop's buffer
	}
	p.arm(newBrokerPoll)
	return true
}
