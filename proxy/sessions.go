package proxy

import (
	"errors"
	"net/netip"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/carry"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
	"github.com/turnout-mqtt/turnout/proxy/websocket"
)

// These types of package session are part of the API of Gateway.
type (
	Place         = session.Place
	SessionFilter = session.Filter
	Moment        = session.Moment
	Begun         = session.Begun
	DeviceHash    = session.DeviceHash
)

// SessionInfo describes one session.
type SessionInfo struct {
	ID       uint64 // unique on this gateway while it runs
	Key      fsm.DeviceKey
	ClientID string
	Cluster  fsm.ClusterID
	Node     fsm.NodeID
	Listener string
	Remote   netip.AddrPort // address of the device, from the PROXY header if there was one; not valid when unknown
	Since    time.Time      // when the gateway accepted the connection
	Version  byte           // MQTT protocol level: 3, 4 or 5
	// FromDevice and ToDevice are bytes so far.
	FromDevice, ToDevice uint64
	Begun                Moment // orders the sessions of a device
	Tenant               fsm.Tenant
	Will                 fsm.WillDigest

	Username  string
	KeepAlive uint16    // seconds
	Messages  [2]uint64 // PUBLISH packets from the device, and to it
	Detailed  bool      // see session.Info
	// Arriving says that the session is at a standby, where its carry has yet to subscribe.
	Arriving bool
}

// Sessions returns the number of sessions.
func (g *Gateway) Sessions() int { return g.sessions.Connected() }

// SessionCounts returns the number of sessions by cluster and node.
func (g *Gateway) SessionCounts() map[Place]int { return g.sessions.Counts() }

// ListSessions returns a page of sessions as [session.Table.List] does. Any goroutine may call it.
func (g *Gateway) ListSessions(f SessionFilter, after uint64, limit int) (page []SessionInfo, next uint64) {
	sessions, next := g.sessions.List(f, after, limit)
	page = make([]SessionInfo, len(sessions))
	for i, s := range sessions {
		page[i] = SessionInfo{
			ID: s.ID, Key: s.Key, ClientID: s.ClientID(), Cluster: s.Place.Cluster, Node: s.Place.Node, Begun: s.Begun,
			Listener: g.cfg.Listeners[s.Listener].Name, Remote: s.Remote(), Since: s.Since(), Version: byte(s.Version),
			Tenant: s.Tenant, Will: s.Will, Username: s.Username(), KeepAlive: s.KeepAlive(), Detailed: s.Detailed(),
		}
		page[i].FromDevice, page[i].ToDevice = s.Bytes()
		page[i].Messages[0], page[i].Messages[1] = s.Messages()
		owner := fsm.SessionOwner{Key: s.Key, Tenant: s.Tenant, ClientID: s.ClientID()}
		page[i].Arriving = s.Away() == session.AtStandby && g.IsArriving(owner, fsm.Place(s.Place))
	}
	return page, next
}

// CloseSession asks for the end of a session and reports whether it exists. The session ends as soon as the fleet's closing rate allows; while
// closing is stopped, it waits. Any goroutine may call it.
func (g *Gateway) CloseSession(id uint64, mode fsm.CloseMode, why CloseReason) bool {
	return g.evictions.Request(id, mode, relay.Cause(why))
}

// ReconnectDevice closes the connection of a device at a broker, so that its next CONNECT fetches its session from
// another one. It does nothing while that session is being carried. Any goroutine may call it.
func (g *Gateway) ReconnectDevice(owner fsm.SessionOwner, at fsm.Place) {
	s := g.sessions.Newest(owner.Key, owner.ClientID, func(s *session.Session) bool {
		return s.Place == Place(at) && s.Tenant == owner.Tenant
	})
	if s == nil {
		return
	}
	s.Loop().Post(func() {
		if _, upstream := s.Conns(); s.Running() && !carry.IsCarrying(upstream) {
			ending := session.NewEnding(fsm.CloseDisconnect, relay.CauseMoved)
			ending.Detail, ending.Text = detailSessionElsewhere, "its messages were at another broker"
			g.evictions.RequestEnding(s.ID, ending)
		}
	})
}

// IsArriving reports whether the carry of a device to a place has yet to switch. Any goroutine may call it.
func (g *Gateway) IsArriving(owner fsm.SessionOwner, at fsm.Place) bool {
	return g.carrier.IsArriving(owner, at)
}

// ListReordered is [carry.Carrier.ListReordered].
func (g *Gateway) ListReordered(sharedTopic uint64) (devices []fsm.DeviceKey, more bool) {
	return g.carrier.ListReordered(sharedTopic)
}

// CloseReason is the reason for closing a session.
type CloseReason relay.Cause

// The reasons.
const (
	CloseAsked     = CloseReason(relay.CauseClosed)
	CloseDuplicate = CloseReason(relay.CauseDuplicate)
)

// SessionTable returns the table of live sessions, for the session directory.
func (g *Gateway) SessionTable() *session.Table { return g.sessions }

// sessionEnded counts the end of a session, on its loop. ending is nil unless the gateway asked for the end.
func (g *Gateway) sessionEnded(s *session.Session, st relay.Stats, ending *session.Ending) {
	g.metrics.ends.WithLabelValues(nameEndReason(st)).Inc()
	traceEnd(s, st, ending)
	countClosed(g.metrics.closed, s, st, ending)
	g.admission.Leave()
}

// noteLeft logs that a device is no longer connected, and returns the reason. One of its sockets may still linger.
func (g *Gateway) noteLeft(s *session.Session, st relay.Stats, ending *session.Ending) string {
	reason := nameEndReason(st)
	g.reportEnd(s, st, ending)
	g.guards.noteLeft(s, st.Cause, ending)
	g.noteEnd(s, reason, st.Cause, ending)
	return reason
}

func nameEndReason(st relay.Stats) string {
	if v, ok := errors.AsType[*websocket.Violation](st.Err); ok {
		return v.Reason
	}
	return st.Cause.String()
}
