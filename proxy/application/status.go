package application

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// Status describes an application that is connected to this gateway.
type Status struct {
	Key              fsm.ApplicationID
	Remote, Protocol string
	Since            time.Time
	Persistent       bool
	FilterCount      int
	Filters          []string          // not in summaries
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

// Statuses describes the connected applications with their filters, oldest first.
func (srv *Server) Statuses() []Status {
	list := srv.Summaries()
	for i := range list {
		list[i].Filters = srv.ListFilters(list[i].Key)
		slices.Sort(list[i].Filters)
	}
	return list
}

// Summaries is Statuses without the filters, so its cost does not grow with them.
func (srv *Server) Summaries() (list []Status) {
	for _, s := range srv.listSessions() {
		s.mu.Lock()
		if s.isConnected() {
			list = append(list, s.describe())
		}
		s.mu.Unlock()
	}
	slices.SortFunc(list, func(a, b Status) int { return a.Since.Compare(b.Since) })
	return list
}

// ListFilters returns the filters of a connected application, in any order.
func (srv *Server) ListFilters(key fsm.ApplicationID) (filters []string) {
	for _, s := range srv.listSessions() {
		if s.key != key {
			continue
		}
		s.mu.Lock()
		if s.isConnected() {
			filters = slices.AppendSeq(make([]string, 0, len(s.subs.filters)), maps.Keys(s.subs.filters))
		}
		s.mu.Unlock()
	}
	return filters
}

// isConnected reports whether the application has its CONNACK and is still there. The caller holds s.mu.
func (s *session) isConnected() bool { return s.accepted && s.ctx.Err() == nil }

func (s *session) describe() Status {
	status := Status{
		Key: s.key, Remote: s.client.Remote.String(), Protocol: s.connect.Version.String(), Since: s.since,
		Persistent: s.expiry > 0, FilterCount: len(s.subs.filters), Clusters: s.listener.Clusters,
		Received: s.inbound.count, Published: s.outbound.count, Refused: s.refused, LastRefusal: s.lastRefusal,
	}
	status.Legs = s.describeLegs()
	return status
}

func (s *session) describeLegs() (legs []LegStatus) {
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
		legs = append(legs, described)
	}
	for _, l := range s.legs {
		if l.retired && l.link != nil {
			described := l.describe()
			described.Leg, described.Name, described.Problem = l.place, strings.TrimPrefix(l.name, legPrefix), ""
			described.Warning = "the tables no longer have this broker; the leg ends when it has no devices and no messages"
			legs = append(legs, described)
		}
	}
	return legs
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
		status.Problem = describeDenied(k.denied)
	case l.session.subs.anyShared && !k.shares:
		status.Problem = silentShare
	case !l.subscribed && !l.session.subs.changing:
		status.Problem = "the broker has not confirmed the subscriptions"
	case k.paused:
		status.Warning = cmp.Or(l.warning, "the application is behind; messages wait at the broker")
	}
	return status
}

// describeDenied names one of the filters that a broker refused. Among a few, it is always the same one.
func describeDenied(denied map[string]byte) string {
	const compared = 64
	first, seen := "", 0
	for text := range denied {
		if seen == 0 || text < first {
			first = text
		}
		if seen++; seen == compared {
			break
		}
	}
	problem := fmt.Sprintf("the broker refused the filter %.128q with code 0x%02X", first, denied[first])
	if len(denied) > 1 {
		problem += fmt.Sprintf(", and %d more", len(denied)-1)
	}
	return problem + "; " + remedies[reasonBroker]
}
