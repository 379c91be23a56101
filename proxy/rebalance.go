package proxy

import (
	"context"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/carry"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/route"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// Why the gateway closed a connection. Package evict has the other reasons.
const (
	// The gateway had more than its share of the connections in a [rebalance](docs/tasks/balancing.md).
	detailRebalanced = "rebalanced"
	// The device's messages were at another broker. Its next CONNECT [fetches them](docs/tasks/carrying.md).
	detailSessionElsewhere = "session_elsewhere"
)

// MaxSessions returns how many devices the gateway accepts.
func (g *Gateway) MaxSessions() int { return g.cfg.MaxSessions }

// ForecastReturns returns a function that says whether a device would reconnect to its present broker, by the present
// rules. A rebalance of the gateways must not bring forward a change that waits for the device's next CONNECT.
func (g *Gateway) ForecastReturns() func(*session.Session) bool {
	view := g.views.get()
	topo := view.Topology
	rules := route.NewSessionForecaster(topo)
	return func(s *session.Session) bool {
		var rule *fsm.Rule
		if len(topo.Rules.List()) > 0 {
			name := rules.FindRule(&route.SessionFacts{
				Key: s.Key, ClientID: s.ClientID(), Username: s.Username(), Listener: g.cfg.Listeners[s.Listener].Name,
				Source: s.Remote().Addr(), Protocol: uint8(s.Version), Tenant: s.Tenant,
			})
			if i := topo.Rules.Find(name); i >= 0 {
				rule = &topo.Rules.Items[i]
			}
		}
		record, _ := g.tables.Device(s.Key)
		topo.Narrow(&record, s.Tenant)
		return s.Key != "" && view.ReturnsTo(fsm.Place(s.Place), &record, session.KeyHash(s.Key), rule)
	}
}

// ShedSessions has sessions closed at the fleet's rate and without wills, so that their devices reconnect through
// another gateway. It spares those that are being carried, and returns the others. Do not call it on an event loop.
func (g *Gateway) ShedSessions(ctx context.Context, sessions []*session.Session) (queued []*session.Session) {
	ending := session.NewEnding(fsm.CloseReturn, relay.CauseMoved)
	ending.Detail, ending.Text = detailRebalanced, "the gateway had more than its share of the connections"
	checked := make(chan *session.Session, len(sessions)) // nil for one that stays
	for _, s := range sessions {
		check := func() {
			if _, upstream := s.Conns(); s.Running() && !carry.IsCarrying(upstream) {
				checked <- s
			} else {
				checked <- nil
			}
		}
		if !s.Loop().Post(check) {
			checked <- nil
		}
	}
	for range sessions {
		select {
		case <-ctx.Done():
			return queued
		case s := <-checked:
			if s != nil && g.evictions.RequestEnding(s.ID, ending) {
				queued = append(queued, s)
			}
		}
	}
	return queued
}
