package application

import (
	"hash/maphash"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// A retained message on a shared device topic crosses to the device's place, and also stays at its publisher's broker.
// That second value is usually outdated, but it is the newest if it has yet to cross. This file needs the session's lock.

const (
	// maxHiddenTopics bounds presentValues.hidden, to about 5 MiB.
	maxHiddenTopics = 50_000
	// maxCrossingTime covers a change of gateways. A later copy with the same payload is a new message.
	maxCrossingTime = time.Minute
)

// hiddenValue is a stored value that the application did not get, because it came from another place than the device's.
type hiddenValue struct {
	place   fsm.Leg
	payload uint64 // hash
	since   time.Time
}

// findSharedPlace returns the recorded place of a device if a shared topic takes the values of this leg there. That does
// not depend on a silent gateway: while the device cannot be located, its values go to all members.
func (l *leg) findSharedPlace(key fsm.DeviceKey, topic []byte) []fsm.Leg {
	s := l.session
	t := s.srv.opts.Tables.Topology()
	shared := findShare(t, topic)
	if shared == nil || !t.Joins(shared, l.place) || l.link == nil || l.link.version != mqtt.V5 {
		return nil
	}
	legs, _, _ := s.srv.opts.Router.FindLatest(s.ctx, key, false)
	mayLackIt := func(place fsm.Leg) bool {
		member, _ := shared.Member(place)
		return !t.Joins(shared, place) || member.Outdated || member.Missed > 0
	}
	if slices.ContainsFunc(legs, mayLackIt) {
		return nil
	}
	return legs
}

// noteHidden remembers a stored value that the application does not get.
func (l *leg) noteHidden(p *packet.Publish) {
	v := &l.session.values
	if findShare(l.session.srv.opts.Tables.Topology(), p.Topic) == nil || !l.isStoredShared(p) {
		return
	}
	if v.hidden == nil || len(v.hidden) >= maxHiddenTopics {
		v.hidden = map[uint64][]hiddenValue{}
	}
	topic := v.hashTopic(p.Topic)
	others := slices.DeleteFunc(v.hidden[topic], func(h hiddenValue) bool { return h.place == l.place })
	v.hidden[topic] = append(others, hiddenValue{l.place, maphash.Bytes(v.seed, p.Payload), time.Now()})
}

// forgetHidden sees each message that the application gets. A live one is newer than all hidden values.
func (l *leg) forgetHidden(p *packet.Publish) {
	v := &l.session.values
	if len(v.hidden) == 0 {
		return
	}
	topic, live, payload := v.hashTopic(p.Topic), !l.isStored(p), maphash.Bytes(v.seed, p.Payload)
	if rest := slices.DeleteFunc(v.hidden[topic], func(h hiddenValue) bool { return live || h.payload == payload }); len(rest) > 0 {
		v.hidden[topic] = rest
	} else {
		delete(v.hidden, topic)
	}
}

// revealHidden removes the mark from the copy of a hidden value, which has now crossed. The application has not got the
// original, so it must not skip the copy.
func (l *leg) revealHidden(p *packet.Publish) {
	v := &l.session.values
	if len(v.hidden) == 0 {
		return
	}
	for _, h := range v.hidden[v.hashTopic(p.Topic)] {
		plain := *p
		m, _ := cutMark(&plain)
		if slices.Contains(m.earlier, h.place) && m.sent.Sub(h.since) < maxCrossingTime && h.payload == maphash.Bytes(v.seed, p.Payload) {
			*p = plain
		}
	}
}
