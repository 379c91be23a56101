package application

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// subscriptions are the filters of an application and its requests to change them. The session's lock guards them.
type subscriptions struct {
	filterSet

	requests       queue[packet.Request]
	bytes          int // of the requests
	queued, served uint64
	changing       bool // a request is being served, so filters may be undone
	unsaved        bool // the record may be out of date
	wake           chan struct{}
}

// change is what a request does to one filter.
type change struct {
	kind      mqtt.PacketType
	text      string
	exchanges []*exchange           // none if it was refused at once
	before    fsm.ApplicationFilter // before the requests that are served together; zero if it did not exist
	applied   bool
	result    outcome
}

func estimateCost(r packet.Request) (cost int) {
	for _, f := range r.Filters {
		cost += measureFilter(f.Text)
	}
	return cost
}

// queueRequest takes a SUBSCRIBE or UNSUBSCRIBE. The caller holds s.mu.
func (s *session) queueRequest(h packet.Header, body []byte) error {
	r, err := packet.ParseRequest(h, body, s.connect.Version)
	if err == nil && !s.reserveMemory(estimateCost(r)) {
		return endMemory
	}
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

// serveRequests serves the requests in their order, and keeps the record up to date in between.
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
			requests := s.subs.takeRequests()
			s.subs.changing = true
			s.serveTogether(requests)
			s.subs.changing = false
			for _, r := range requests {
				s.subs.served++
				s.subs.bytes -= estimateCost(r)
				s.chargeState()
			}
			s.changed.Broadcast()
			s.deliverMessages()
		}
		s.mu.Unlock()
		s.refreshRecord()
	}
}

// takeRequests returns the first requests that have no filter in common, so that they can share one write of the record.
func (subs *subscriptions) takeRequests() (requests []packet.Request) {
	seen := map[string]bool{}
	isSeen := func(f packet.Filter) bool { return seen[f.Text] }
	for subs.requests.len() > 0 && len(seen) < maxFiltersAtOnce && !slices.ContainsFunc(subs.requests.first().Filters, isSeen) {
		requests = append(requests, subs.requests.pop())
		for _, f := range requests[len(requests)-1].Filters {
			seen[f.Text] = true
		}
	}
	return requests
}

// serveTogether changes the brokers first, then the record, and answers last. It undoes a filter that either refuses.
// The caller holds s.mu, which is released while waiting.
func (s *session) serveTogether(requests []packet.Request) {
	s.resetTallies()
	var changes []*change
	for _, r := range requests {
		changes = append(changes, s.beginChanges(r)...)
	}
	s.awaitBrokers(changes)
	for _, c := range changes {
		if c.applied {
			if c.result = mergeAnswers(c); c.result.reason != "" {
				s.undoChange(c)
			}
		}
	}
	differs := func(c *change) bool { return c.applied && c.before != s.subs.filters[c.text] }
	if s.expiry > 0 && slices.ContainsFunc(changes, differs) {
		s.mu.Unlock()
		err := s.saveFilters()
		s.mu.Lock()
		for _, c := range changes {
			if err != nil && differs(c) {
				c.result = outcome{mqtt.CodeUnspecifiedError, reasonNotStored, "the session cannot be stored: " + err.Error()}
				s.undoChange(c)
			}
		}
	}
	for _, r := range requests {
		if !s.answerRequest(r, changes[:len(r.Filters)]) {
			return
		}
		changes = changes[len(r.Filters):]
	}
}

// beginChanges returns a change for each filter of a request. A filter that is repeated has the same one.
func (s *session) beginChanges(r packet.Request) []*change {
	changes, seen, before := make([]*change, len(r.Filters)), map[packet.Filter]*change{}, map[string]fsm.ApplicationFilter{}
	for _, f := range r.Filters {
		before[f.Text] = s.subs.filters[f.Text]
	}
	for i, f := range r.Filters {
		if seen[f] == nil {
			seen[f] = s.beginChange(r, f)
			seen[f].before = before[f.Text]
		}
		changes[i] = seen[f]
	}
	return changes
}

// limitFilters returns how many filters the application may have.
func (s *session) limitFilters() int {
	if s.expiry > 0 && s.srv.opts.Tables.Topology().Features < fsm.Level7 {
		return fsm.MaxApplicationFilters
	}
	return maxFilters
}

func (s *session) beginChange(r packet.Request, f packet.Filter) *change {
	c := &change{kind: r.Type, text: f.Text}
	_, exists := s.subs.filters[f.Text]
	overdrawn := func(l *leg) bool {
		return l.link == nil && len(l.owesUnsubscribe) >= maxOwedFilters && !l.owesUnsubscribe[f.Text]
	}
	switch {
	case len(f.Text) > maxFilterBytes:
		c.result = outcome{packet.CodeFilterInvalid, reasonFilter, fmt.Sprintf("the limit is %d bytes", maxFilterBytes)}
	case !packet.ValidFilter(f.Text):
		c.result = outcome{packet.CodeFilterInvalid, reasonFilter, "it is not a valid topic filter"}
	case (r.Type == mqtt.UNSUBSCRIBE || !exists) && slices.ContainsFunc(s.legs, overdrawn):
		text := fmt.Sprintf("%d removed filters already wait for a broker", maxOwedFilters)
		c.result = outcome{mqtt.CodeUnspecifiedError, reasonTooMany, text}
	case r.Type == mqtt.UNSUBSCRIBE: // also for an unknown filter, which brokers may have from a direct connection
		if c.exchanges, c.applied = s.removeFilter(f.Text), true; !exists {
			c.result.code = packet.CodeNoSubscription
		}
	case !exists && (len(s.subs.filters) >= s.limitFilters() || s.subs.textBytes+len(f.Text) > fsm.MaxHubFilterBytes):
		text := fmt.Sprintf("the limit is %d filters with %d MiB", s.limitFilters(), fsm.MaxHubFilterBytes>>20)
		c.result = outcome{mqtt.CodeQuotaExceeded, reasonTooMany, text}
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
	s.subs.put(f)
	for _, l := range s.legs {
		delete(l.owesUnsubscribe, f.Filter)
		if l.subscribed = l.subscribed && same; l.link != nil {
			sent = append(sent, send(l.link, f))
		}
	}
	return sent
}

func (s *session) removeFilter(text string) (sent []*exchange) {
	s.subs.remove(text)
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

func (s *session) undoChange(c *change) {
	if c.applied = false; c.before.Filter != "" {
		s.setFilter(c.before, (*link).subscribeAgain)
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
func mergeAnswers(c *change) outcome {
	t, result, answered := c.kind, c.result, false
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

// answerRequest returns false if it had to end the connection instead.
func (s *session) answerRequest(r packet.Request, changes []*change) bool {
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
			return false
		}
	}
	s.sendAck(ack)
	return true
}
