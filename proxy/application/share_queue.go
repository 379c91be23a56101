package application

import (
	"context"
	"errors"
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
	hadQueue  time.Time // when it last had more than a window of messages
	suspicion longQueue // waits for its management API
	counted   time.Time // when that API last answered, or turned out not to exist
	failure   error     // of the last question; errors.ErrUnsupported without an API
	failing   time.Time // since when an API fails; zero unless it does
}

// longQueue is a queue that may have overflowed. The zero value is none.
type longQueue struct {
	length   int
	isUsual  bool // it fits an overflow at the usual limit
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
	if q.queued > emqxWindow {
		q.hadQueue = time.Now()
	}
	if q.queued >= least && (resumed || k.probe.window < backlog) { // in a wide window, a burst needs no queue
		// On a running link, new messages refill the queue, so their number says nothing about its limit.
		isUsual := resumed && q.queued <= usualQueue*11/10 || !resumed && k.probe.window == emqxWindow
		if q.suspicion.length == 0 || isUsual && !q.suspicion.isUsual {
			q.suspicion = longQueue{q.queued, isUsual, time.Now(), k.probe.received}
		}
		if q.failure != nil || sh.opts.CountDrops == nil {
			sh.reportSuspicion(m)
		}
	}
	q.queued, q.proofs = 0, k.probe.proofs
}

func (sh *Share) reportSuspicion(m *member) {
	switch s := m.queue.suspicion; {
	case s.isUsual:
		sh.noteLoss(m, fmt.Sprintf("sent about %d messages from its queue, which reaches the usual limit, so it may have dropped others", s.length))
	case s.length > 0:
		m.warning = fmt.Sprintf("had up to %d messages queued at %s; if that is over its queue limit, it has dropped some",
			s.length, s.ended.UTC().Format(time.RFC3339))
	}
	m.queue.suspicion = longQueue{}
}

// isUncounted reports whether the management API has yet to give a count that is newer than a time.
func (q *queueWatch) isUncounted(since time.Time) bool { return q.counted.Before(since.Add(countLag)) }

// describeFailure is empty unless a member has had a queue, and its management API does not say whether that overflowed.
func (q *queueWatch) describeFailure() string {
	if q.failing.IsZero() || time.Since(q.failing) < countLag/2 || q.hadQueue.IsZero() || !q.isUncounted(q.hadQueue) {
		return ""
	}
	return cutText("it may have dropped messages, which its management API does not count: "+q.failure.Error(), maxNoteBytes)
}

// pollDrops asks about the members that have lately had messages, until the Share ends.
func (sh *Share) pollDrops() {
	for wait := sh.srv.timers.check; sh.opts.CountDrops != nil && pause(sh.ctx, wait); wait = sh.srv.timers.ping {
		var asking sync.WaitGroup
		sh.mu.Lock()
		for l, m := range sh.members {
			if k := l.link; k != nil && m.queue.isUncounted(m.queue.active) || m.queue.suspicion.length > 0 {
				asking.Go(func() { sh.askForDrops(l, m, k) })
			}
		}
		sh.mu.Unlock()
		asking.Wait()
	}
	sh.mu.Lock()
	defer sh.mu.Unlock()
	for _, m := range sh.members {
		if m.queue.counted.IsZero() { // otherwise the next gateway gets the count
			sh.reportSuspicion(m)
		}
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
	if sh.ctx.Err() != nil || err == nil && l.link != k { // the count may be that of a lost session
		return
	}
	if q.failure = err; err == nil || errors.Is(err, errors.ErrUnsupported) {
		q.counted, q.failing = time.Now(), time.Time{}
	} else if q.failing.IsZero() {
		q.failing = time.Now()
	}
	if err == nil {
		if dropped > m.SessionDrops {
			sh.noteOverflow(m, dropped-m.SessionDrops)
		}
		if m.SessionDrops = dropped; sent >= q.suspicion.received { // so the count is newer than that queue
			q.suspicion = longQueue{}
		}
	}
	if err != nil || time.Since(q.suspicion.ended) > countLag {
		sh.reportSuspicion(m)
	}
}
