package application

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// A broker drops messages when its queue for the gateway is full, and MQTT does not say so. Mosquitto numbers a message before
// it drops it, so a gap counts those. EMQX has a count in its management API. Without either, the length of a queue is the only
// sign. Except for pollDrops and askForDrops, this file needs the session's lock.

const (
	// usualQueue is how many messages Mosquitto and EMQX queue for a session by default.
	usualQueue = 1000
	// emqxWindow is how many messages EMQX sends without a PUBACK by default.
	emqxWindow = 32
	// countLag is how old a broker's count may be. EMQX renews it every 15 s by default.
	countLag = 40 * time.Second
)

// queueWatch is what a Share knows of one member's queue.
type queueWatch struct {
	lastID uint16 // of its last message
	inRow  int    // messages with consecutive identifiers
	queued int    // messages since its link last had no queue
	proofs uint64 // of its link, when queued began to count

	active    time.Time // when its link began, or had its last message with QoS 1
	isCounted bool      // its management API has answered the last question
	suspicion longQueue // waits for that API
}

// longQueue is a queue that may have overflowed. The zero value is none.
type longQueue struct {
	length   int
	isUsual  bool // it had the length of the usual limit
	ended    time.Time
	received uint64 // by the link until then
}

// resetQueue follows a new link.
func (m *member) resetQueue(k *link) {
	q := &m.queue
	q.inRow, q.queued, q.proofs, q.active = 0, 0, 0, time.Now()
	if !k.sessionPresent {
		m.SessionDrops = 0
	}
}

// watchQueue sees the packet identifier of each message.
func (sh *Share) watchQueue(k *link, id uint16) {
	m := sh.members[k.leg]
	if m == nil {
		return
	}
	q := &m.queue
	gap := (int(id) - int(q.lastID) - 1 + 65535) % 65535
	switch q.lastID, q.active = id, sh.ticked; {
	case gap == 0:
		q.inRow++
	case q.inRow >= usualQueue*9/10 && gap < 1<<15:
		sh.noteOverflow(m, uint64(gap))
	default:
		q.inRow = 0
	}
	if sh.judgeQueue(m, k); k.probe.proofsDue > 0 {
		q.queued++
	}
}

func (sh *Share) noteOverflow(m *member, count uint64) {
	m.Dropped += count
	sh.noteLoss(m, fmt.Sprintf("dropped %d messages before the gateway fetched them; raise its queue limit", count))
}

// judgeQueue looks at a queue that a member has had for the gateway, once it has ended.
func (sh *Share) judgeQueue(m *member, k *link) {
	q := &m.queue
	if q.proofs == k.probe.proofs {
		return
	}
	resumed, least := q.proofs == 0 && k.sessionPresent, usualQueue
	if !resumed {
		least = usualQueue * 9 / 10 // the count begins only when the window is seen to be full
	}
	if q.queued >= least && (resumed || k.probe.window < backlog) { // in a wide window, a burst needs no queue
		found := longQueue{q.queued, q.queued <= usualQueue*11/10 && (resumed || k.probe.window == emqxWindow), time.Now(), k.probe.received}
		if q.suspicion.length == 0 || found.isUsual && !q.suspicion.isUsual {
			q.suspicion = found
		}
		if !q.isCounted {
			sh.reportSuspicion(m)
		}
	}
	q.queued, q.proofs = 0, k.probe.proofs
}

func (sh *Share) reportSuspicion(m *member) {
	switch s := m.queue.suspicion; {
	case s.isUsual:
		sh.noteLoss(m, fmt.Sprintf("had about %d messages queued, which is the usual limit, so it has probably dropped more", s.length))
	case s.length > 0:
		m.warning = fmt.Sprintf("had up to %d messages queued at %s; if that is over its queue limit, it has dropped some",
			s.length, s.ended.UTC().Format(time.RFC3339))
	}
	m.queue.suspicion = longQueue{}
}

// pollDrops asks about the members that have lately had messages, until the Share ends.
func (sh *Share) pollDrops() {
	for wait := sh.srv.timers.check; sh.opts.CountDrops != nil && pause(sh.ctx, wait); wait = sh.srv.timers.ping {
		var asking sync.WaitGroup
		sh.mu.Lock()
		for l, m := range sh.members {
			if k := l.link; k != nil && time.Since(m.queue.active) < countLag || m.queue.suspicion.length > 0 {
				asking.Go(func() { sh.askForDrops(l, m, k) })
			}
		}
		sh.mu.Unlock()
		asking.Wait()
	}
	sh.mu.Lock()
	defer sh.mu.Unlock()
	for _, m := range sh.members {
		sh.reportSuspicion(m)
	}
}

// askForDrops takes a broker's count of drops. k is the member's link before the question, or nil.
func (sh *Share) askForDrops(l *leg, m *member, k *link) {
	cluster := sh.srv.opts.Tables.Topology().ClusterByID(l.place.Cluster)
	if cluster == nil {
		return
	}
	ctx, cancel := context.WithTimeout(sh.ctx, sh.srv.timers.write)
	defer cancel()
	dropped, sent, err := sh.opts.CountDrops(ctx, cluster, string(sh.connect.ClientID))
	sh.mu.Lock()
	defer sh.mu.Unlock()
	q := &m.queue
	if q.isCounted = err == nil; q.isCounted && l.link == k { // otherwise the count may be that of a lost session
		if dropped > m.SessionDrops {
			sh.noteOverflow(m, dropped-m.SessionDrops)
		}
		if m.SessionDrops = dropped; sent >= q.suspicion.received { // so the count is newer than that queue
			q.suspicion = longQueue{}
		}
	}
	if !q.isCounted || time.Since(q.suspicion.ended) > countLag {
		sh.reportSuspicion(m)
	}
}
