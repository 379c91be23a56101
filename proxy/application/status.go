package application

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/preface"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// Status describes an application that is connected to this gateway.
type Status struct {
	Key              fsm.ApplicationID
	Remote, Protocol string
	Since            time.Time
	Persistent       bool
	Filters          []string
	Clusters         []fsm.ClusterName // as its listener lists them
	// Messages to the application, its messages that brokers took, and refused messages and filters.
	Received, Published, Refused uint64
	LastRefusal                  string
	Legs                         []LegStatus
}

// LegStatus describes an application's connection to one broker.
type LegStatus struct {
	Leg        fsm.Leg
	Name       string // for people; the tables may no longer have it
	Cluster    fsm.ClusterName
	Node       fsm.NodeName // empty if one connection serves the whole cluster
	Connected  bool
	Subscribed bool       // the broker has all filters
	Behind     bool       // the broker may have queued messages for this persistent session
	At         fsm.NodeID // the node that had the session last, where nodes share sessions; 0 if unknown
	Since      time.Time  // of the last connect or loss
	Problem    string     // why the application misses messages of this broker now
	Warning    string     // why it may have missed some before

	Unacknowledged bool // the application has yet to acknowledge a message of this broker
}

// troubles are the messages and filters of a session that did not get through. The session's lock guards them.
type troubles struct {
	refused     uint64
	lastRefusal string
}

// Statuses describes the connected applications, oldest first.
func (srv *Server) Statuses() (list []Status) {
	for _, s := range srv.listSessions() {
		s.mu.Lock()
		if s.accepted && s.ctx.Err() == nil {
			list = append(list, s.describe())
		}
		s.mu.Unlock()
	}
	slices.SortFunc(list, func(a, b Status) int { return a.Since.Compare(b.Since) })
	return list
}

func (s *session) describe() Status {
	status := Status{
		Key: s.key, Remote: s.client.Remote.String(), Protocol: s.connect.Version.String(), Since: s.since,
		Persistent: s.expiry > 0, Filters: slices.Sorted(maps.Keys(s.subs.filters)), Clusters: s.listener.Clusters,
		Received: s.inbound.count, Published: s.outbound.count, Refused: s.refused, LastRefusal: s.lastRefusal,
	}
	t := s.srv.opts.Tables.Topology()
	for _, p := range t.LegsOf(s.listener.Clusters) {
		described := LegStatus{Since: time.Now(), Problem: "no answer yet"}
		if l := s.findLeg(p); l != nil {
			described = l.describe()
		} else if len(s.legs) == maxLegs {
			described.Since = s.since
			described.Problem = fmt.Sprintf("an application reaches at most %d brokers", maxLegs)
		}
		c := t.ClusterByID(p.Cluster)
		n, _ := c.Node(p.Node)
		described.Leg, described.Cluster, described.Node = p, c.Name, n.Name
		described.Name = t.LegName(p)
		status.Legs = append(status.Legs, described)
	}
	for _, l := range s.legs {
		if l.retired && l.link != nil {
			described := l.describe()
			described.Leg, described.Name, described.Problem = l.place, strings.TrimPrefix(l.name, legPrefix), ""
			described.Warning = "the tables no longer have this broker; the leg ends when it has no devices and no messages"
			status.Legs = append(status.Legs, described)
		}
	}
	return status
}

func (l *leg) describe() LegStatus {
	status := LegStatus{Connected: l.link != nil, Subscribed: l.subscribed, Since: l.since, Warning: l.warning}
	status.Behind, status.At = l.mayHoldMessages(), l.at
	status.Unacknowledged = l.link != nil && l.link.probe.acked < l.link.probe.received
	switch k := l.link; {
	case k == nil:
		status.Problem, status.Subscribed = l.failure, l.subscribed && l.session.expiry > 0
	case l.isFlapping():
		status.Problem = "the broker keeps closing the connection; " + takeoverAdvice
	case len(k.denied) > 0:
		text := slices.Min(slices.Collect(maps.Keys(k.denied)))
		status.Problem = fmt.Sprintf("the broker refused the filter %.128q with code 0x%02X", text, k.denied[text])
	case l.session.subs.anyShared && !k.shares:
		status.Problem = silentShare
	case !l.subscribed && !l.session.subs.changing:
		status.Problem = "the broker has not confirmed the subscriptions"
	case k.paused:
		status.Warning = cmp.Or(l.warning, "the application is behind; messages wait at the broker")
	}
	return status
}

// noteRefusal makes a refusal visible, since QoS 0 and MQTT 3.1.1 cannot carry it. The caller holds s.mu.
func (s *session) noteRefusal(reason, text string) {
	s.refused++
	s.srv.metrics.refusals.WithLabelValues(s.listener.Name, reason).Inc()
	if text != s.lastRefusal && s.srv.logRate.Allow() {
		s.log.Warn("message or filter refused", "reason", reason, "detail", text)
	}
	s.lastRefusal = text
}

// noteDrop makes it visible that a message was acknowledged and will never arrive. The caller holds s.mu.
func (s *session) noteDrop(reason, text string) { s.noteRefusal(reason, text) }

// noteRefusedConnect makes a refused CONNECT visible. result is the label of its metric.
func (srv *Server) noteRefusedConnect(l *Listener, client preface.Client, c *mqtt.Connect, result string, err error) {
	srv.metrics.connects.WithLabelValues(l.Name, result).Inc()
	if srv.logRate.Allow() {
		srv.opts.Logger.Warn("application refused",
			"listener", l.Name, "remote", client.Remote, "connect", *c, "reason", result, "error", err)
	}
}
