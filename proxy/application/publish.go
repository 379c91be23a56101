package application

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// maxSends bounds how often a link may break under one message. Some brokers close the connection to refuse a message,
// so the last time it travels alone, which shows whether it is the cause.
const maxSends = 3

// publishes are the messages on their way from the application. The session's lock guards them.
type publishes struct {
	lanes      map[fsm.DeviceKey]*lane
	unanswered queue[*message] // with QoS 1 and 2, in the order of their arrival
	entries    entries
	unreleased map[uint16]bool // QoS 2: no PUBREL has come yet
	open       int
	bytes      int
	lacksRoom  bool // a large message waits until the outboxes of the links have shrunk
	count      uint64
	metric     prometheus.Counter
}

// lane has the messages for one device, in order. It has a goroutine while there are any, so a device whose place is
// uncertain holds up no other.
type lane struct{ messages []*message }

// message is a PUBLISH of the application.
type message struct {
	packet.Publish
	cost     int
	arrived  time.Time
	deadline time.Time
	after    uint64 // requests that came before it
	takenBy  []*leg // that need not get it again
	order    []*leg // of its copies
	fansOut  bool   // it is for several brokers
	heard    bool   // a broker may have had a subscriber
	attempts int    // that reached a broker
	breaks   int    // attempts during which a link broke
	broken   bool   // a link broke during this attempt
	failure  outcome
	finished bool

	share *fsm.SharedTopic // that an application's message falls under

	// These are for the copies of a Share.
	crossing *crossing
	target   *leg // the member that it waits for
	fixed    bool // it is in the lane of that member, and not in that of a device
	replaced bool // by a copy for each member
	// former are the members that get it only for a session that its device has left. They must not store a value: they may
	// miss its successor, and a carry would bring it back.
	former []fsm.Leg
}

// outcome is an answer to a message or filter. The zero value is success.
type outcome struct {
	code   byte
	reason string // label of a metric; empty for success
	text   string
}

// makeUnavailable returns the only failure after which a message is tried again.
func makeUnavailable(text string) outcome {
	return outcome{mqtt.CodeUnspecifiedError, reasonUnavailable, text}
}

// add counts a message as open until it is answered.
func (out *publishes) add(m *message) {
	if out.open++; m.QoS > 0 {
		out.unanswered.push(m)
	}
}

// age returns the message with what is left of its Message Expiry Interval [MQTT-3.3.2-6].
func (m *message) age() (p packet.Publish, expired bool) {
	if p = m.Publish; p.HasExpiry() {
		expired = p.ReduceExpiry(time.Since(m.arrived))
	}
	return p, expired
}

// queuePublish puts a message into its lane. The caller holds s.mu.
func (s *session) queuePublish(h packet.Header, body []byte) error {
	p, err := packet.ParsePublish(h, body, s.connect.Version)
	if err != nil {
		return err
	}
	if err := p.Validate(); err != nil {
		return err
	}
	out, now := &s.outbound, time.Now()
	m := &message{Publish: p, cost: len(body), arrived: now, deadline: now.Add(s.srv.timers.hold), after: s.subs.queued}
	out.add(m)
	if p.QoS == 2 { // also in MQTT 5: common clients ignore Maximum QoS, and would resend after each DISCONNECT
		if out.unreleased[p.ID] && s.connect.Version != mqtt.V5 { // only MQTT 3.1.1 resends on an open connection
			m.Publish, m.finished = packet.Publish{ID: p.ID, QoS: p.QoS}, true
			s.answerPublishes()
			return nil
		}
		out.unreleased[p.ID] = true
	}
	out.bytes += m.cost
	key := bridgeLane
	if !s.isBridgeState(p.Topic) {
		key = s.srv.opts.Router.DeviceKey(string(p.Topic))
	}
	m.share = findShare(s.srv.opts.Tables.Topology(), p.Topic)
	s.enterLane(key, m)
	return nil
}

// enterLane queues a message. The caller holds s.mu.
func (s *session) enterLane(key fsm.DeviceKey, m *message) {
	q := s.outbound.lanes[key]
	if q == nil {
		q = &lane{}
		s.outbound.lanes[key] = q
		s.running.Go(func() { s.serveLane(key) })
	}
	q.messages = append(q.messages, m)
}

// serveLane routes and sends the first messages together, waits for the brokers, and repeats until none is left.
// One batch ends before the next is routed, which keeps the order through retries and changes of place.
func (s *session) serveLane(key fsm.DeviceKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for q := s.outbound.lanes[key]; len(q.messages) > 0; {
		messages := q.messages[:q.countSameRoute(key)]
		// An answer may come at once, so a subscription that was sent before the message must be in place.
		after := messages[len(messages)-1].after
		s.waitUntil(s.legsCtx, s.srv.timers.hold, func() bool { return s.subs.served >= after })
		s.mu.Unlock()
		if s.share != nil {
			s.share.sendCopies(key, messages)
		} else {
			s.sendMessages(key, messages)
		}
		s.mu.Lock()
		again := s.concludeAttempt(q, len(messages))
		if s.answerPublishes(); s.share != nil {
			s.deliverMessages()
		}
		if again {
			s.mu.Unlock()
			pause(s.legsCtx, s.srv.timers.retry)
			s.mu.Lock()
		}
	}
	delete(s.outbound.lanes, key)
}

// concludeAttempt finishes those of the first n messages that get no other attempt, and reports whether any does.
// If the place is unavailable, the overdue messages behind them are refused too. The caller holds s.mu.
func (s *session) concludeAttempt(q *lane, n int) (again bool) {
	now, last := time.Now(), q.messages[n-1].failure
	isOverdue := func(m *message) bool { return now.After(m.deadline) || s.legsCtx.Err() != nil }
	for i, m := range q.messages {
		if m.broken {
			m.breaks, m.broken = m.breaks+1, false
		}
		switch {
		case m.finished:
		case i < n && m.failure.reason == reasonUnavailable && !isOverdue(m) && m.breaks < maxSends:
			again = true
		case i < n:
			s.finishMessage(m)
		case last.reason == reasonUnavailable && isOverdue(m):
			if m.failure = last; m.target == nil && s.share != nil {
				m.target = q.messages[n-1].target // the miss counts for that member
			}
			s.finishMessage(m)
		}
	}
	q.messages = slices.DeleteFunc(q.messages, func(m *message) bool { return m.finished })
	return again
}

// sendMessages makes one attempt, and leaves its result in the failure of each message.
func (s *session) sendMessages(key fsm.DeviceKey, messages []*message) {
	ctx, cancel := context.WithTimeout(s.legsCtx, max(time.Until(messages[0].deadline), s.srv.timers.hold/10))
	defer cancel()
	places, err := s.willPlaces, error(nil)
	if key != bridgeLane {
		var done func()
		if places, done, err = s.routeInOrder(ctx, key, messages); done != nil {
			defer done()
		}
	}
	s.mu.Lock()
	var legs []*leg
	failure := explainRouteError(err)
	if err == nil {
		legs, failure = s.selectLegs(places)
	}
	b := &batch{session: s, done: make(chan struct{})}
	hopeless := slices.ContainsFunc(places, s.isLongDown)
	for _, m := range messages {
		if _, expired := m.age(); expired { // as at a broker that took it, and never met the device
			m.failure = outcome{}
			continue
		}
		m.failure, m.fansOut = failure, m.fansOut || len(places) > 1
		// Held messages fill the application's window, which stops those for working brokers. But in MQTT 3.1.1 a
		// refusal ends the connection, so there it comes as late as possible.
		if hopeless && (m.QoS == 0 || s.connect.Version == mqtt.V5) {
			m.deadline = time.Time{}
		}
		s.deleteRetainedElsewhere(key, m, legs)
		b.addMessage(m, legs)
	}
	b.start()
	s.mu.Unlock()
	b.await()
	s.noteEntry(key, messages)
	s.flagMessages(key, messages)
	s.noteRetained(key, messages)
}

// isLongDown reports whether a leg has been without a link for longer than messages are held. The caller holds s.mu.
func (s *session) isLongDown(place fsm.Leg) bool {
	l := s.findLeg(place)
	return l != nil && l.link == nil && time.Since(l.since) > s.srv.timers.hold
}

// finishMessage counts a message and frees its memory. The caller holds s.mu.
func (s *session) finishMessage(m *message) {
	if s.share != nil {
		s.share.finishCopy(m)
		return
	}
	out := &s.outbound
	if m.failure.reason == "" {
		out.count++
		out.metric.Inc()
	} else {
		m.failure.text = fmt.Sprintf("publish to %.128q: %s", m.Topic, m.failure.text)
		if s.isBridgeState(m.Topic) && m.failure.isFinal() {
			s.warnOfBridgeState(m.failure.text)
			m.failure = outcome{}
		} else if s.shouldDrop(m) {
			s.noteDrop(m.failure.reason, m.failure.text)
			m.failure = outcome{}
		} else {
			s.noteRefusal(m.failure.reason, m.failure.text)
		}
	}
	m.Publish, m.finished = packet.Publish{ID: m.ID, QoS: m.QoS}, true
	if out.bytes -= m.cost; m.QoS == 0 {
		out.open--
	}
}

// answerPublishes acknowledges finished messages in the order of their arrival (§4.6). The caller holds s.mu.
func (s *session) answerPublishes() {
	s.returnMemory()
	s.changed.Broadcast()
	for q := &s.outbound.unanswered; q.len() > 0 && (*q.first()).finished; {
		m := *q.first()
		ack := packet.Ack{Type: mqtt.PUBACK, ID: m.ID}
		if m.QoS == 2 {
			ack.Type = mqtt.PUBREC
		}
		switch {
		case m.failure.reason != "" && s.connect.Version != mqtt.V5:
			s.end(&ending{"refusal", 0, m.failure.text}) // MQTT 3.1.1 has no other way to refuse
			if !m.failure.isFinal() {
				return // it will be delivered, so the later ones must come again behind it
			}
			q.pop() // the later ones get their PUBACKs, or they would arrive twice
			continue
		case m.failure.reason != "":
			ack.Codes, ack.Reason = []byte{m.failure.code}, m.failure.text
		case !m.heard:
			ack.Codes = []byte{packet.CodeNoSubscribers}
		}
		q.pop()
		s.outbound.open--
		s.sendAck(ack)
	}
}
