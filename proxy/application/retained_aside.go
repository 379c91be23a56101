package application

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
)

// MQTT does not mark the end of the stored values that answer a subscription, so a pause has to do. If a value is released
// too early, the present one follows it, and the application still ends up with that. This file needs the session's lock.

const (
	// listingPause without a stored value shows that a broker has sent them all.
	listingPause = 300 * time.Millisecond
	// maxAsideBytes bounds the values that are set aside. Further ones are delivered at once.
	maxAsideBytes = queueBytes / 2
)

// asideValues are stored values of former places, which the application gets unless a better one comes. Their brokers
// have been acknowledged, because two legs with full windows would wait for each other. So they travel with QoS 0.
type asideValues struct {
	byTopic  map[uint64][]asideValue // by the hash of the topic
	bytes    int
	watching bool // a goroutine releases them
}

type asideValue struct {
	packet.Publish
	place fsm.Leg
	ahead []fsm.Leg // a message from one of these replaces it
	since time.Time
}

func measureAside(p *packet.Publish) int {
	return len(p.Topic) + len(p.Payload) + len(p.Properties) + messageOverhead
}

// setAside keeps a stored value, and reports whether it did.
func (l *leg) setAside(topic uint64, p *packet.Publish, ahead []fsm.Leg) bool {
	s, a := l.session, &l.session.values.aside
	isLeg := func(place fsm.Leg) bool { return s.findLeg(place) != nil }
	if len(p.Payload) == 0 || a.bytes+measureAside(p) > maxAsideBytes || !slices.ContainsFunc(ahead, isLeg) {
		return false
	}
	s.addAside(topic, asideValue{*p, l.place, ahead, time.Now()})
	return true
}

func (s *session) addAside(topic uint64, kept asideValue) {
	a := &s.values.aside
	if a.byTopic == nil {
		a.byTopic = map[uint64][]asideValue{}
	}
	kept.QoS, kept.ID, kept.Dup = 0, 0, false
	cutMark(&kept.Publish)
	a.byTopic[topic], a.bytes = append(a.byTopic[topic], kept), a.bytes+measureAside(&kept.Publish)
	if !a.watching {
		a.watching = true
		s.running.Go(s.watchAside)
	}
}

// settleAside makes way for a message of a leg. The values that it does not replace go before it.
func (l *leg) settleAside(topic uint64) {
	for _, kept := range l.session.values.aside.take(topic) {
		if !slices.Contains(kept.ahead, l.place) {
			l.session.writeAside(&kept)
		}
	}
}

func (a *asideValues) take(topic uint64) []asideValue {
	list, found := a.byTopic[topic]
	if found {
		delete(a.byTopic, topic)
	}
	for i := range list {
		a.bytes -= measureAside(&list[i].Publish)
	}
	return list
}

// watchAside releases the values until none is left or the connection ends. It takes the lock.
func (s *session) watchAside() {
	for more := true; more && pause(s.ctx, listingPause/3); {
		s.mu.Lock()
		s.releaseAside()
		a := &s.values.aside
		if more = len(a.byTopic) > 0; !more {
			*a = asideValues{}
		}
		s.mu.Unlock()
	}
}

// releaseAside delivers the values for which no better one has come.
func (s *session) releaseAside() {
	v := &s.values
	var busy []fsm.Leg
	for _, l := range s.legs {
		if l.isListing() {
			busy = append(busy, l.place)
		}
	}
	waits := func(kept asideValue) bool {
		return time.Since(kept.since) < listingPause ||
			slices.ContainsFunc(kept.ahead, func(place fsm.Leg) bool { return slices.Contains(busy, place) })
	}
	for topic, list := range v.aside.byTopic {
		if len(s.out.buffer) > maxAsideBytes || slices.ContainsFunc(list, waits) {
			continue
		}
		slices.SortStableFunc(list, func(a, b asideValue) int { return cmp.Compare(len(a.ahead), len(b.ahead)) })
		var last asideValue
		for _, kept := range v.aside.take(topic) {
			isCopy := last.Topic != nil && kept.place != last.place && bytes.Equal(kept.Payload, last.Payload)
			if !isCopy && !slices.Contains(kept.ahead, last.place) {
				s.writeAside(&kept)
				last = kept
			}
		}
		v.noteSource(topic, source{last.place, true})
	}
}

// isListing reports whether more stored values may come from a leg.
func (l *leg) isListing() bool {
	listed := l.session.values.listings[l]
	return l.inbox.len() > 0 && l.inbox.first().Retain ||
		l.link != nil && (len(l.link.requests) > 0 || listed != nil && time.Since(listed.heard) < listingPause)
}

func (s *session) writeAside(kept *asideValue) {
	if size := kept.Size(s.connect.Version); !s.fitsApplication(size) {
		s.noteDrop(reasonTooLarge, "dropped a retained message: it exceeds the application's Maximum Packet Size")
	} else if !s.out.closed {
		s.out.buffer = kept.Append(s.out.buffer, s.connect.Version)
		s.out.wake()
		s.inbound.count++
		s.inbound.metric.Inc()
	}
}
