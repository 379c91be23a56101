package application

import (
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// deliveries are the messages on their way to the application. The session's lock guards them.
type deliveries struct {
	turns    queue[*leg]        // legs with messages in their inbox
	open     map[uint16]receipt // by the application's packet identifier
	bytes    int                // in all inboxes
	room     sync.Cond          // a paused link may go on
	origins  origins
	retained tally                  // of marked copies
	newest   map[uint64]markedValue // by the hash of the topic
	carried  map[uint64]time.Time   // see leg.followsCarriedValue
	count    uint64
	metric   prometheus.Counter

	reordered int64 // see fsm.Application.Reordered
}

// delivery is a message as its broker sent it.
type delivery struct {
	packet.Publish
	link    *link
	cost    int
	arrived time.Time // zero unless it can expire
}

// receipt is what a broker is owed for a message.
type receipt struct {
	link *link
	id   uint16
	qos  byte
}

func (r receipt) send() {
	if r.qos > 0 {
		r.link.probe.acked++
	}
	switch r.qos {
	case 1:
		r.link.sendAck(mqtt.PUBACK, r.id)
	case 2:
		r.link.sendAck(mqtt.PUBREC, r.id)
	}
}

func (k *link) readPublish(h packet.Header) error {
	s, l, cost := k.session, k.leg, h.Length+messageOverhead
	s.mu.Lock()
	defer s.mu.Unlock()
	if h.Size() > s.listener.MaxPacketBytes {
		p, err := k.skipPublish(h)
		if err == nil {
			limit := "the listener's max_packet_bytes"
			if s.share != nil {
				limit = "the limit of shared topics"
			}
			k.dropOversized(&p, h.Size(), limit)
		}
		return err
	}
	if !k.awaitRoom(h, cost) {
		return k.shedPublish(h)
	}
	k.paused = true
	reserved := s.reserveMemory(cost)
	if k.paused = false; !reserved {
		// The session is ending. The link stays for the last PUBACKs, and no later message may overtake this one.
		k.shedding = true
		_, err := k.skipPublish(h)
		return err
	}
	// The broker does not resend a message with QoS 0 that crosses the DISCONNECT of a move.
	if k.out.closed && (!k.leaving || s.inbound.bytes >= queueBytes) {
		return net.ErrClosed
	}
	l.chargeInbox(cost)
	blocks := k.in.Buffered() < h.Length
	if blocks {
		s.mu.Unlock()
	}
	body, err := packet.ReadBody(k.in, h)
	if blocks {
		s.mu.Lock()
	}
	var p packet.Publish
	if err == nil {
		p, err = packet.ParsePublish(h, body, k.version)
	}
	// NATS repeats an unacknowledged message on the same connection.
	if err != nil || p.Dup && s.inbound.open[l.ids.deriveID(p.ID)] == (receipt{k, p.ID, p.QoS}) {
		l.chargeInbox(-cost)
		return err
	}
	if p.QoS > 0 {
		k.countMessage(p.ID)
	}
	if k.matchFilters(&p); k.isOverlap(&p) {
		l.chargeInbox(-cost)
		receipt{k, p.ID, p.QoS}.send()
		return nil
	}
	l.checkOrigin(&p)
	d := delivery{Publish: p, link: k, cost: cost}
	if p.HasExpiry() {
		d.arrived = time.Now()
	}
	if l.inbox.push(d); l.inbox.len() == 1 {
		s.inbound.turns.push(l)
		s.deliverMessages()
	}
	return nil
}

// skipPublish reads a message without holding it in memory. The caller holds s.mu, which is released meanwhile.
func (k *link) skipPublish(h packet.Header) (packet.Publish, error) {
	k.session.mu.Unlock()
	p, err := packet.SkipPublish(k.in, h)
	k.session.mu.Lock()
	if err == nil && p.QoS > 0 {
		k.countMessage(p.ID)
	}
	return p, err
}

// dropOversized acknowledges a message that cannot be delivered [MQTT-3.1.2-25]. Otherwise a few of them would fill
// the broker's window for good.
func (k *link) dropOversized(p *packet.Publish, size int, limit string) {
	k.leg.warning = fmt.Sprintf("dropped a message of %d bytes on %.128q: it exceeds %s", size, p.Topic, limit)
	k.noteDrop(reasonTooLarge, k.leg.warning)
	receipt{k, p.ID, p.QoS}.send()
}

// matchFilters makes up for a broker without MQTT 5: it adds subscription identifiers, and notes a message that only
// a shared subscription explains.
func (k *link) matchFilters(p *packet.Publish) {
	s := k.session
	needsIDs := s.subs.anyID && !k.hasSubscriptionIDs()
	if !needsIDs && (k.shares || !s.subs.anyShared) {
		return
	}
	byShared, byPlain := false, false
	for f := range s.subs.match(string(p.Topic)) {
		_, shared := packet.CutShare(f.Filter)
		byShared, byPlain = byShared || shared, byPlain || !shared
		if needsIDs && f.Identifier != 0 {
			p.AddSubscriptionID(f.Identifier)
		}
	}
	if byShared && !byPlain && !k.shares {
		k.shares = true
		k.updateSubscribed()
	}
}

// deliverMessages serves the legs in turn until none can go on. The caller holds s.mu.
func (s *session) deliverMessages() {
	if !s.accepted || s.ctx.Err() != nil {
		return
	}
	in := &s.inbound
	for blocked := 0; blocked < in.turns.len() && !s.out.isFull() && len(in.open) < int(s.connect.ReceiveMaximum); {
		l := in.turns.pop()
		if blocked++; l.deliverNext() {
			blocked = 0
		}
		if l.inbox.len() > 0 {
			in.turns.push(l)
		}
	}
}

// deliverNext passes on the oldest message of a leg, unless it has to wait.
func (l *leg) deliverNext() bool {
	s, next := l.session, l.inbox.first()
	if s.share != nil {
		return s.share.forwardNext(l)
	}
	if next.QoS > 0 && next.link.resent {
		l.chargeInbox(-l.inbox.pop().cost)
		return true
	}
	if l.revealHidden(&next.Publish); next.link != l.heldBack && l.isSharedCopy(&next.Publish) {
		d := l.inbox.pop()
		l.chargeInbox(-d.cost)
		receipt{d.link, d.ID, d.QoS}.send()
		return true
	}
	var id uint16
	if next.QoS > 0 {
		if next.link == l.heldBack || l.unacked >= l.ids.window() {
			return false
		}
		var found bool
		if id, found = l.chooseID(next.ID); !found {
			return false
		}
	}
	if next.Retain && s.subs.changing { // brokers send the SUBACK first, and some clients rely on it
		return false
	}
	if l.awaitsPlace() {
		return false
	}
	d := l.inbox.pop()
	l.chargeInbox(-d.cost)
	expired := !d.arrived.IsZero() && d.ReduceExpiry(time.Since(d.arrived)) // [MQTT-3.3.2-5]
	if expired || isGatewayTopic(d.Topic) || l.isOutdated(&d.Publish) || l.isCopy(&d.Publish) {
		receipt{d.link, d.ID, d.QoS}.send()
		return true
	}
	if size := d.Size(s.connect.Version); !s.fitsApplication(size) {
		d.link.dropOversized(&d.Publish, size, "the application's Maximum Packet Size")
		return true
	}
	if d.QoS > 0 {
		s.inbound.open[id] = receipt{d.link, d.ID, d.QoS}
		l.unacked++
		d.ID, d.QoS = id, 1
	}
	s.out.buffer = d.Append(s.out.buffer, s.connect.Version)
	s.out.wake()
	s.inbound.count++
	s.inbound.metric.Inc()
	return true
}

// settleDelivery passes the application's PUBACK on to the broker. The caller holds s.mu.
func (s *session) settleDelivery(id uint16) {
	if r, ok := s.inbound.open[id]; ok {
		delete(s.inbound.open, id)
		r.link.leg.unacked--
		if r.send(); r.link.leg.heldBack != nil {
			s.changed.Broadcast()
		}
		s.deliverMessages()
	}
}
