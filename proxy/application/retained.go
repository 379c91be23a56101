package application

import (
	"bytes"
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
)

// isGatewayTopic reports whether a topic has the markers and receipts with which gateways copy retained messages. An
// application that subscribes to "#" would not see them at one broker.
func isGatewayTopic(topic []byte) bool { return bytes.HasPrefix(topic, []byte("turnout/retained/")) }

// isLeftBehind reports whether p is the original of a retained message that has followed its device to another leg.
// That leg sends the current value. The caller holds the session's lock.
func (l *leg) isLeftBehind(p *packet.Publish) bool {
	s, tables := l.session, l.session.srv.opts.Tables
	if !p.Retain || !tables.Topology().CarriesSessions() {
		return false
	}
	topo, topic := tables.Topology(), string(p.Topic)
	key := s.srv.opts.Router.DeviceKey(topic)
	serves := func(l *leg, at fsm.Place) bool {
		c := topo.ClusterByID(at.Cluster)
		return c != nil && c.LegOf(at.Node) == l.place
	}
	stored := tables.StoredSession(key, fsm.Tenant{})
	copied := slices.ContainsFunc(stored.Left, func(left fsm.LeftPlace) bool {
		return serves(l, left.Place) && (left.Retained == fsm.RetainedCopied || left.Retained == fsm.RetainedConflict)
	})
	hasCopy := func(other *leg) bool { return other != l && serves(other, stored.At) }
	if !copied || !slices.ContainsFunc(s.legs, hasCopy) {
		return false
	}
	for text, f := range s.subs.filters {
		if f.RetainAsPublished && packet.Matches(text, topic) {
			return false // a live message looks the same
		}
	}
	record, _ := tables.Device(key)
	return !record.Others.Shared() // or the value may belong to another tenant
}
