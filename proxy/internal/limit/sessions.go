package limit

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/route"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

const (
	// attachBatch is how many sessions get new limits in one turn of their event loop.
	attachBatch = 128
	// assumedKeepAlive is for sessions from an older release, which did not hand theirs over.
	assumedKeepAlive = 10 * time.Second
)

// Limits enforces the limits of clusters and rules. Call methods that take a session on its event loop.
type Limits struct {
	tables    *fsm.Tables
	sessions  *session.Table
	listeners []string // names by number
	offenders *Offenders
	buckets   *buckets
	policy    atomic.Pointer[policy]
}

// policy is the part of a topology that decides the limits of a session. It never changes.
type policy struct {
	topo       *fsm.Topology
	clusters   map[fsm.ClusterID]fsm.DeviceLimits // only those that have limits
	rules      *fsm.Rules                         // nil unless a rule has limits
	forecaster *route.SessionForecaster           // with rules
}

// New returns Limits for the sessions of a table. They apply once Refresh or Run has been called.
func New(tables *fsm.Tables, sessions *session.Table, listeners []string, offenders *Offenders) *Limits {
	l := &Limits{tables: tables, sessions: sessions, listeners: listeners, offenders: offenders, buckets: newBuckets()}
	l.policy.Store(&policy{})
	return l
}

// Run follows the tables until ctx ends.
func (l *Limits) Run(ctx context.Context) {
	var topo *fsm.Topology
	for {
		var err error
		if topo, err = l.tables.WaitTopology(ctx, topo); err != nil {
			return
		}
		l.Refresh(ctx)
	}
}

// Refresh gives all sessions the current limits, if those have changed. Do not call it while Run runs.
func (l *Limits) Refresh(ctx context.Context) {
	next := &policy{topo: l.tables.Topology(), clusters: map[fsm.ClusterID]fsm.DeviceLimits{}}
	for _, c := range next.topo.Clusters {
		if c.Spec.DeviceLimits != (fsm.DeviceLimits{}) {
			next.clusters[c.ID] = c.Spec.DeviceLimits
		}
	}
	if slices.ContainsFunc(next.topo.Rules.List(), func(r fsm.Rule) bool { return r.DeviceLimits != fsm.DeviceLimits{} }) {
		next.rules = next.topo.Rules
	}
	if old := l.policy.Load(); old.rules == next.rules && maps.Equal(old.clusters, next.clusters) {
		return
	}
	if next.rules != nil {
		next.forecaster = route.NewSessionForecaster(next.topo)
	}
	l.policy.Store(next) // first, for the sessions that the scan misses
	batches := map[*event.Loop][]*session.Session{}
	for s := range l.sessions.Scan(0, false) {
		loop := s.Loop()
		if batches[loop] = append(batches[loop], s); len(batches[loop]) == attachBatch {
			l.attachAll(ctx, loop, batches[loop])
			delete(batches, loop)
		}
	}
	for loop, batch := range batches {
		l.attachAll(ctx, loop, batch)
	}
}

func (l *Limits) attachAll(ctx context.Context, loop *event.Loop, batch []*session.Session) {
	done := make(chan struct{})
	posted := ctx.Err() == nil && loop.Post(func() {
		defer close(done)
		for _, s := range batch {
			l.Attach(s, Debts{})
		}
	})
	if posted {
		<-done
	}
}

func (l *Limits) findLimits(s *session.Session) fsm.DeviceLimits {
	p := l.policy.Load()
	limits := p.clusters[s.Place.Cluster]
	if s.Away() == session.AtStandby {
		limits = p.clusters[s.StandbyOf()].Over(limits)
	}
	if p.rules == nil {
		return limits
	}
	rule := p.topo.RuleOf(s.Tenant)
	if s.Index < p.rules.Version { // the rules are newer than the session
		name := p.forecaster.FindRule(&route.SessionFacts{
			Key: s.Key, ClientID: s.ClientID(), Username: s.Username(), Listener: l.listeners[s.Listener],
			Source: s.Remote().Addr(), Protocol: uint8(s.Version), Tenant: s.Tenant,
		})
		if rule = nil; name != "" {
			rule = &p.rules.Items[p.rules.Find(name)]
		}
	}
	if rule == nil {
		return limits
	}
	return rule.DeviceLimits.Over(limits)
}

// Attach gives a session that the table lists its current limits. inherited comes from the previous process.
func (l *Limits) Attach(s *session.Session, inherited Debts) {
	limits := l.findLimits(s)
	if !limits.Active() || limits.MessagesPerSecond|limits.BytesPerSecond == 0 {
		s.SetLimiter(nil, 0)
		return
	}
	if old, ok := s.Limiter().(*meter); ok && old.limits == limits {
		return
	}
	m := &meter{owner: l, session: s, limits: limits}
	m.loadDebts(s.Loop().Now(), inherited)
	keepAlive := assumedKeepAlive
	if s.Detailed() {
		keepAlive = time.Duration(s.KeepAlive()) * time.Second
	}
	s.SetLimiter(m, keepAlive)
}

// ReadDebts returns what the next process has to pass to Attach.
func ReadDebts(s *session.Session) Debts {
	if m, ok := s.Limiter().(*meter); ok {
		return m.findDebts(s.Loop().Now())
	}
	return Debts{}
}

// NoteLeft keeps the debts of a session for the device's next one. If the gateway closed it, that connect is free.
func (l *Limits) NoteLeft(s *session.Session, closedByGateway bool) {
	if m, ok := s.Limiter().(*meter); ok {
		m.saveDebts(s.Loop().Now())
	}
	if !closedByGateway {
		return
	}
	if limits := l.findLimits(s); limits.ConnectsPerMinute > 0 {
		id := l.hashBucket(new(describeSession(s)), KindConnects, limits)
		l.buckets.refundCost(s.Loop().Now(), id, time.Minute/time.Duration(limits.ConnectsPerMinute))
	}
}
