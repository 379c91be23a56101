package application

import (
	"context"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

const (
	// smallestWindow is the number of unacknowledged messages at which RabbitMQ stops sending. Others send more.
	smallestWindow = 10
	// burstTime is how long a broker's window may stay full before the application counts as behind.
	burstTime = time.Second
	// proofsWithoutV5 is how many pings in a row must find room at a broker without MQTT 5, where a PINGRESP can
	// overtake queued messages.
	proofsWithoutV5 = 3
)

// queueProbe finds out whether a broker has a queue for a link. A broker queues messages only while its window of
// unacknowledged messages is full. When a PINGRESP arrives, the broker has seen the PUBACKs that were sent before the
// PINGREQ, and has sent what they made room for. So the difference tells whether the window was full.
// The session's lock guards it.
type queueProbe struct {
	received, acked uint64 // messages with QoS 1 and 2
	window          uint64 // the broker sends at least so many without a PUBACK
	pings           int    // without an answer
	ackedAtPing     uint64 // when the last PINGREQ was sent
	// recent and overdue are the values of received at the last two regular pings.
	recent, overdue uint64

	proofs    uint64    // how often no queue was left
	proofsDue int       // pings that must still find room in the window
	doubted   time.Time // since when proofs are due; zero if the link has never been without a queue
	wake      chan struct{}
}

// beginProbe assumes a queue, unless the broker says that the session is new. The caller holds the session's lock.
func (k *link) beginProbe() {
	k.probe.window = uint64(min(smallestWindow, k.window, int(k.session.connect.ReceiveMaximum)))
	if k.sessionPresent || k.version != mqtt.V5 { // ActiveMQ never sets Session Present
		k.doubtQueue()
		k.probe.doubted = time.Time{}
	}
}

// doubtQueue asks for new proof that the broker has no queue. The caller holds the session's lock.
func (k *link) doubtQueue() {
	p := &k.probe
	if p.proofsDue == 0 {
		p.proofsDue, p.doubted = k.countProofs(), time.Now()
		notify(p.wake)
	}
}

func (k *link) countProofs() int {
	if k.version == mqtt.V5 {
		return 1
	}
	return proofsWithoutV5
}

// countMessage notes a message that needs an acknowledgement. The caller holds the session's lock.
func (k *link) countMessage(id uint16) {
	if sh := k.session.share; sh != nil {
		sh.watchQueue(k, id)
	}
	p := &k.probe
	if p.received++; p.received-p.acked >= p.window {
		// Mosquitto oversteps the Receive Maximum, but not all the time.
		p.window = min(p.received-p.acked, uint64(min(k.session.connect.ReceiveMaximum, prefetch)))
		k.doubtQueue()
	}
}

// probeQueue pings the broker more often while proofs are due, until ctx ends.
func (k *link) probeQueue(ctx context.Context) {
	s := k.session
	for {
		select {
		case <-ctx.Done():
			return
		case <-k.probe.wake:
		}
		for due := true; due; {
			s.mu.Lock()
			if due = k.probe.proofsDue > 0; due && k.probe.pings == 0 {
				k.writePing()
			}
			s.mu.Unlock()
			due = due && pause(ctx, s.srv.timers.retry)
		}
	}
}

// writePing sends a PINGREQ. The caller holds the session's lock.
func (k *link) writePing() {
	if !k.out.closed {
		k.probe.pings, k.probe.ackedAtPing = k.probe.pings+1, k.probe.acked
		k.out.buffer = mqtt.AppendPing(k.out.buffer)
		k.out.wake()
	}
}

func (k *link) handlePingResponse() {
	k.session.mu.Lock()
	defer k.session.mu.Unlock()
	p := &k.probe
	switch p.pings = max(0, p.pings-1); {
	case p.pings > 0 || p.proofsDue == 0:
	case p.received-p.ackedAtPing < p.window:
		if p.proofsDue--; p.proofsDue == 0 {
			p.proofs++
			k.session.changed.Broadcast()
		}
	default:
		p.proofsDue = k.countProofs()
	}
}

// hasBacklog reports whether the broker has had a queue for longer than a burst, or the application has left a message
// unacknowledged from one regular ping to the next. The caller holds the session's lock.
func (k *link) hasBacklog() bool {
	p := &k.probe
	return p.proofsDue > 0 && time.Since(p.doubted) >= burstTime || p.acked < p.overdue
}

// mayHoldMessages reports whether the broker may have queued messages that the application is still to get. The caller
// holds the session's lock.
func (l *leg) mayHoldMessages() bool {
	if l.link == nil {
		return l.session.expiry > 0 && !l.owesClean
	}
	return l.session.expiry > 0 && l.link.hasBacklog()
}

// noteEmptied notices that a broker without filters has delivered its last message. The caller holds the session's lock.
func (k *link) noteEmptied() {
	l, p := k.leg, &k.probe
	if l.collects && len(k.session.subs.filters)+len(l.owesUnsubscribe) == 0 && p.proofsDue == 0 && p.acked == p.received {
		l.collects = false
		k.session.noteChange()
	}
}

// notify wakes the goroutine that waits on a channel with room for one value.
func notify(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}
