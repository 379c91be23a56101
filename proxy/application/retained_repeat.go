package application

import (
	"bytes"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
)

// With Retain As Published, the queued messages of a resumed session look like stored values. The gateway must not hide
// them, because their publisher has a PUBACK. So if one from a device's former broker follows the present value, the
// gateway delivers it and then repeats the present value. This file needs the session's lock.

// maxDeliveredBytes bounds the values that a session can repeat.
const maxDeliveredBytes = queueBytes / 2

// deliveredValues has the last retained message that a persistent session with Retain As Published got on each device topic.
type deliveredValues struct {
	byTopic map[uint64]*deliveredValue // by the hash of the topic
	bytes   int
}

type deliveredValue struct {
	packet.Publish
	place    fsm.Leg
	since    time.Time
	repeated bool
}

// findFrom returns the value of a topic if it came from one of the legs, or else nil.
func (d *deliveredValues) findFrom(topic uint64, legs []fsm.Leg) *deliveredValue {
	if value := d.byTopic[topic]; value != nil && slices.Contains(legs, value.place) {
		return value
	}
	return nil
}

// rememberValue notes a retained message that the application is about to get.
func (l *leg) rememberValue(topic uint64, p *packet.Publish) {
	s, d := l.session, &l.session.values.delivered
	if old := d.byTopic[topic]; old != nil {
		if old.repeated { // the repeat may have overwritten another copy of p, so p must not be skipped as a duplicate
			cutMark(p)
		}
		d.bytes -= measureAside(&old.Publish)
		delete(d.byTopic, topic)
	}
	// A member of a $share group does not see every value, and on a shared topic any broker may have the newest.
	seesAll := func(f fsm.ApplicationFilter) bool { return f.RetainAsPublished && !isShared(f) }
	if s.expiry == 0 || d.bytes+measureAside(p) > maxDeliveredBytes || !s.hasFilter(p.Topic, seesAll) ||
		s.srv.opts.Router.DeviceKey(string(p.Topic)) == "" || findShare(s.srv.opts.Tables.Topology(), p.Topic) != nil {
		return
	}
	if d.byTopic == nil {
		d.byTopic = map[uint64]*deliveredValue{}
	}
	d.byTopic[topic] = &deliveredValue{Publish: *p, place: l.place, since: time.Now()}
	d.bytes += measureAside(p)
}

// mayBeQueued reports whether a message may have waited at the broker since before the leg connected.
func (l *leg) mayBeQueued(p packet.Publish) bool {
	m, marked := cutMark(&p)
	return l.link == nil || l.link.sessionPresent && (!marked || m.sent.Before(l.link.began))
}

// repeatAfter makes the present value follow an older message. It goes through the values that are set aside, so that a
// run of older messages causes one repeat.
func (s *session) repeatAfter(topic uint64, older *packet.Publish, present *deliveredValue) {
	p := present.Publish
	if bytes.Equal(p.Payload, older.Payload) || p.HasExpiry() && p.ReduceExpiry(time.Since(present.since)) {
		return
	}
	present.repeated = true
	s.values.aside.take(topic)
	s.addAside(topic, asideValue{Publish: p, place: present.place, since: time.Now()})
}
