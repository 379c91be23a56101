package application

import (
	"bytes"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
)

// lateCopyTime is how long gateways get to finish the copies that have waited for a broker.
const lateCopyTime = 10 * time.Second

// isGatewayTopic reports whether a topic has the records or the test messages with which gateways copy retained
// messages. An application that subscribes to "#" would not see them at one broker.
func isGatewayTopic(topic []byte) bool {
	return bytes.HasPrefix(topic, []byte("turnout/retained/")) || bytes.Contains(topic, []byte("turnout-retained-test"))
}

// isOutdated reports whether the application must not get a message, because it is not the present value of its topic. It
// may rename a $SYS topic, or restore the retain flag. If it returns false, the caller must deliver the message. The caller
// holds the session's lock.
func (l *leg) isOutdated(p *packet.Publish) bool {
	repeatsValue := p.CutRetainedMark()
	if l.isLeftByCopy(p) || l.isSuperseded(p) {
		l.noteHidden(p)
		return true
	}
	l.forgetHidden(p)
	// The flag comes last, because the checks above would take the message for a stored value.
	p.Retain = p.Retain || repeatsValue && l.session.keepsRetainFlag(p.Topic)
	return false
}

// hasFilter reports whether a filter that matches a topic meets a condition. The caller holds s.mu.
func (s *session) hasFilter(topic []byte, meets func(fsm.ApplicationFilter) bool) bool {
	for f := range s.subs.match(string(topic)) {
		if meets(f) {
			return true
		}
	}
	return false
}

// keepsRetainFlag reports whether live messages on a topic can have the retain flag. The caller holds s.mu.
func (s *session) keepsRetainFlag(topic []byte) bool {
	return s.hasFilter(topic, func(f fsm.ApplicationFilter) bool { return f.RetainAsPublished })
}

// isLeftByCopy reports whether p is a retained message that a copy between brokers has replaced or deleted, or is about
// to. The leg of the device's session sends the current value, at once or when its copy has finished.
func (l *leg) isLeftByCopy(p *packet.Publish) bool {
	s, tables := l.session, l.session.srv.opts.Tables
	if !p.Retain || !tables.Topology().CarriesSessions() {
		return false
	}
	topo, topic := tables.Topology(), string(p.Topic)
	key := s.srv.opts.Router.DeviceKey(topic)
	stored := tables.StoredSession(key, fsm.Tenant{})
	if record, _ := tables.Device(key); len(stored.Left) == 0 || record.Others.Shared() { // it may be another tenant's
		return false
	}
	failed := topo.FindFailedCopy(&stored)
	if l.serves(stored.At) {
		return failed >= 0 && fsm.OutdatedValues(stored.Left[failed].Outdated).Hides(topic, string(p.Payload))
	}
	if !l.isStored(p) {
		return false
	}
	i := slices.IndexFunc(stored.Left, func(left fsm.LeftPlace) bool { return l.serves(left.Place) })
	if i < 0 || !slices.ContainsFunc(s.legs, func(other *leg) bool { return other.serves(stored.At) }) {
		return false
	}
	switch outcome := stored.Left[i].Retained; {
	case outcome != fsm.RetainedFailed:
		return outcome.Complete()
	case i == failed: // the broker has just come back, so its copy is about to finish
		return l.missed && time.Since(l.since) < lateCopyTime
	}
	return i < failed
}

// hasUncopiedValues reports whether a copy of a device's retained messages has left some at this leg for good. They may be
// newer than those at the device's place, if it has returned there.
func (l *leg) hasUncopiedValues(topic []byte) bool {
	opts := &l.session.srv.opts
	stored := opts.Tables.StoredSession(opts.Router.DeviceKey(string(topic)), fsm.Tenant{})
	return slices.ContainsFunc(stored.Left, func(left fsm.LeftPlace) bool {
		o := left.Retained
		return (o == fsm.RetainedUnlisted || o == fsm.RetainedConflict || o == fsm.RetainedTooLarge) && l.serves(left.Place)
	})
}

func (l *leg) serves(at fsm.Place) bool {
	c := l.session.srv.opts.Tables.Topology().ClusterByID(at.Cluster)
	return c != nil && c.LegOf(at.Node) == l.place
}

// noteRetained reports the retained messages that a device's broker has taken.
func (s *session) noteRetained(key fsm.DeviceKey, messages []*message) {
	opts := &s.srv.opts
	if opts.NoteRetained == nil || key == "" || !slices.ContainsFunc(messages, isRetained) || !opts.Tables.Topology().CarriesSessions() {
		return
	}
	at := opts.Tables.StoredSession(key, fsm.Tenant{}).At
	for _, m := range messages {
		if m.Retain && slices.ContainsFunc(m.takenBy, func(l *leg) bool { return l.serves(at) }) {
			opts.NoteRetained(s.legsCtx, fsm.SessionOwner{Key: key}, at, string(m.Topic), m.Payload)
		}
	}
}
