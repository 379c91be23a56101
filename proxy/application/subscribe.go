package application

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// subscriptions are the filters of an application and its requests to change them. The session's lock guards them.
type subscriptions struct {
	filters          map[string]fsm.ApplicationFilter
	anyID, anyShared bool // of the filters

	requests       queue[packet.Request]
	bytes          int // of the requests
	queued, served uint64
	changing       bool // a request is being served, so filters may be undone
	unsaved        bool // the record may be out of date
	wake           chan struct{}
}

// change is what a request does to one filter.
type change struct {
	text      string
	exchanges []*exchange // none if it was refused at once
	applied   bool
	result    outcome
}

func estimateCost(r packet.Request) (cost int) {
	for _, f := range r.Filters {
		cost += len(f.Text) + messageOverhead
	}
	return cost
}

// queueRequest takes a SUBSCRIBE or UNSUBSCRIBE. The caller holds s.mu.
func (s *session) queueRequest(h packet.Header, body []byte) error {
	r, err := packet.ParseRequest(h, body, s.connect.Version)
	if err == nil {
		s.subs.requests.push(r)
		s.subs.queued++
		s.subs.bytes += estimateCost(r)
		s.noteChange()
	}
	return err
}

// noteChange wakes everything that depends on legs and requests. The caller holds s.mu.
func (s *session) noteChange() {
	s.subs.unsaved = true
	s.changed.Broadcast()
	notify(s.subs.wake)
}

// serveRequests serves one request at a time, and keeps the record up to date in between.
func (s *session) serveRequests() {
	for {
		select {
		case <-s.legsCtx.Done():
			return
		case <-s.subs.wake:
		case <-time.After(s.srv.timers.check):
		}
		s.mu.Lock()
		for s.subs.requests.len() > 0 && s.legsCtx.Err() == nil {
			r := s.subs.requests.pop()
			s.subs.changing = true
			s.serveRequest(r)
			s.subs.changing = false
			s.subs.served++
			s.subs.bytes -= estimateCost(r)
			s.changed.Broadcast()
			s.deliverMessages()
		}
		s.mu.Unlock()
		s.refreshRecord()
	}
}

// serveRequest changes the brokers first, then the record, and answers last. It undoes a filter that either refuses.
// The caller holds s.mu, which is released while waiting.
func (s *session) serveRequest(r packet.Request) {
	before := maps.Clone(s.subs.filters)
	changes, seen := make([]*change, len(r.Filters)), map[packet.Filter]*change{}
	for i, f := range r.Filters {
		if seen[f] == nil {
			seen[f] = s.beginChange(r, f)
		}
		changes[i] = seen[f]
	}
	s.subs.summarize()
	s.awaitBrokers(changes)
	for _, c := range changes {
		if c.applied {
			if c.result = mergeAnswers(r.Type, c); c.result.reason != "" {
				s.undoChange(c, before)
			}
		}
	}
	if s.expiry > 0 && !maps.Equal(before, s.subs.filters) {
		s.mu.Unlock()
		err := s.saveRecord(s.legsCtx)
		s.mu.Lock()
		for _, c := range changes {
			if err != nil && c.applied && before[c.text] != s.subs.filters[c.text] {
				text := "the session cannot be stored: " + err.Error()
				c.result = outcome{mqtt.CodeUnspecifiedError, reasonNotStored, text}
				s.undoChange(c, before)
			}
		}
	}
	s.subs.summarize()
	s.answerRequest(r, changes)
}

func (subs *subscriptions) summarize() {
	subs.anyID, subs.anyShared = false, false
	for text, f := range subs.filters {
		_, shared := packet.CutShare(text)
		subs.anyID, subs.anyShared = subs.anyID || f.Identifier != 0, subs.anyShared || shared
	}
}

func (s *session) beginChange(r packet.Request, f packet.Filter) *change {
	c := &change{text: f.Text}
	_, exists := s.subs.filters[f.Text]
	overdrawn := func(l *leg) bool { return len(l.owesUnsubscribe) >= maxFilters && !l.owesUnsubscribe[f.Text] }
	switch {
	case len(f.Text) > maxFilterBytes:
		c.result = outcome{packet.CodeFilterInvalid, reasonFilter, fmt.Sprintf("the limit is %d bytes", maxFilterBytes)}
	case !packet.ValidFilter(f.Text):
		c.result = outcome{packet.CodeFilterInvalid, reasonFilter, "it is not a valid topic filter"}
	case (r.Type == mqtt.UNSUBSCRIBE || !exists) && slices.ContainsFunc(s.legs, overdrawn):
		text := fmt.Sprintf("%d removed filters already wait for a broker", maxFilters)
		c.result = outcome{mqtt.CodeUnspecifiedError, reasonTooMany, text}
	case r.Type == mqtt.UNSUBSCRIBE: // also for an unknown filter, which brokers may have from a direct connection
		if c.exchanges, c.applied = s.removeFilter(f.Text), true; !exists {
			c.result.code = packet.CodeNoSubscription
		}
	case !exists && len(s.subs.filters) >= maxFilters:
		c.result = outcome{mqtt.CodeQuotaExceeded, reasonTooMany, fmt.Sprintf("the limit is %d filters", maxFilters)}
	default:
		c.result.code = min(f.QoS, 1)
		wanted := fsm.ApplicationFilter{
			Filter: f.Text, QoS: c.result.code, NoLocal: f.NoLocal, RetainAsPublished: f.RetainAsPublished,
			RetainHandling: f.RetainHandling, Identifier: r.SubscriptionID,
		}
		s.addBridgeOptions(&wanted)
		c.exchanges, c.applied = s.setFilter(wanted, (*link).subscribe), true
	}
	return c
}

func (s *session) setFilter(f fsm.ApplicationFilter, send func(*link, fsm.ApplicationFilter) *exchange) []*exchange {
	var sent []*exchange
	same := s.subs.filters[f.Filter] == f
	s.subs.filters[f.Filter] = f
	for _, l := range s.legs {
		delete(l.owesUnsubscribe, f.Filter)
		if l.subscribed = l.subscribed && same; l.link != nil {
			sent = append(sent, send(l.link, f))
		}
	}
	return sent
}

func (s *session) removeFilter(text string) (sent []*exchange) {
	delete(s.subs.filters, text)
	for _, l := range s.legs {
		if l.link != nil || s.expiry > 0 && !l.owesClean {
			l.owesUnsubscribe[text] = true
		}
		if l.link != nil {
			sent = append(sent, l.link.unsubscribe(text))
		}
	}
	return sent
}

func (s *session) undoChange(c *change, before map[string]fsm.ApplicationFilter) {
	c.applied = false
	if f, existed := before[c.text]; existed {
		s.setFilter(f, (*link).subscribeAgain)
	} else {
		s.removeFilter(c.text)
	}
}

// awaitBrokers waits for the first broker, and then briefly for the others. Their late refusals show in the status.
func (s *session) awaitBrokers(changes []*change) {
	pending := func(e *exchange) bool { return !e.answered && !e.lost }
	answered := func(e *exchange) bool { return e.answered }
	rest := changes
	skipWhile := func(ready func([]*exchange) bool) func() bool {
		return func() bool {
			for len(rest) > 0 && ready(rest[0].exchanges) {
				rest = rest[1:]
			}
			return len(rest) == 0
		}
	}
	complete := func(list []*exchange) bool { return !slices.ContainsFunc(list, pending) }
	begun := func(list []*exchange) bool { return complete(list) || slices.ContainsFunc(list, answered) }
	s.waitUntil(s.legsCtx, s.srv.timers.hold, skipWhile(begun))
	rest = changes
	s.waitUntil(s.legsCtx, s.srv.timers.straggler, skipWhile(complete))
}

// mergeAnswers returns the first refusal, or else the lowest grant.
func mergeAnswers(t mqtt.PacketType, c *change) outcome {
	result, answered := c.result, false
	for _, e := range c.exchanges {
		switch {
		case e.answered && e.code >= mqtt.CodeUnspecifiedError:
			return e.link.describeRefusal(e.code)
		case t == mqtt.UNSUBSCRIBE:
		case e.answered:
			result.code, answered = min(result.code, e.code), true
			if _, shared := packet.CutShare(c.text); shared && !e.link.shares {
				result.text = e.link.leg.name + ": " + silentShare
			}
		case e.lost && e.link.version != mqtt.V5: // it may be a refusal, and would then end each new link too
			return outcome{mqtt.CodeUnspecifiedError, reasonBroker, e.link.leg.name + " closed the connection"}
		}
	}
	if t == mqtt.SUBSCRIBE && !answered {
		return makeUnavailable("no broker answered")
	}
	return result
}

func (s *session) answerRequest(r packet.Request, changes []*change) {
	ack := packet.Ack{Type: mqtt.SUBACK, ID: r.ID}
	if r.Type == mqtt.UNSUBSCRIBE {
		ack.Type = mqtt.UNSUBACK
	}
	for _, c := range changes {
		if ack.Codes = append(ack.Codes, c.result.code); c.result.text == "" {
			continue
		}
		text := fmt.Sprintf("filter %.128q: %s", c.text, c.result.text)
		if ack.Reason = cmp.Or(ack.Reason, text); c.result.reason == "" {
			continue
		}
		s.noteRefusal(c.result.reason, text)
		if r.Type == mqtt.UNSUBSCRIBE && s.connect.Version != mqtt.V5 {
			s.end(&ending{"refusal", 0, text})
			return
		}
	}
	s.sendAck(ack)
}
