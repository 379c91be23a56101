package proxy

import (
	"errors"

	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/handover"
	"github.com/turnout-mqtt/turnout/proxy/websocket"
)

// HandOverTerms tells the previous process which sessions this one can take with a configuration.
func HandOverTerms(cfg Config) []byte {
	return handover.EncodeTerms(describeListeners(cfg.Listeners), descriptors())
}

func describeListeners(configs []ListenerConfig) (listeners []handover.Listener) {
	for _, l := range configs {
		listeners = append(listeners, handover.Listener{
			Name: l.Name, Application: l.Role == RoleApplication, WebSocket: l.WebSocketPath != "",
			TLS: l.TLS != nil, TLSHandOver: l.TLS != nil && l.TLS.HandOver,
		})
	}
	return listeners
}

// SurveySessions is the dry run of SendSessions.
func (g *Gateway) SurveySessions(terms []byte) (handover.Survey, error) {
	s, err := g.SendSessions(terms)
	if err != nil {
		return handover.Survey{}, err
	}
	return s.Forecast(), nil
}

// SendSessions prepares a hand-over to a successor with these terms; nil stands for this gateway's own. Call
// PauseAccepting before the first batch, and Drain for the sessions that stay.
func (g *Gateway) SendSessions(terms []byte) (*handover.Sender, error) {
	if terms == nil {
		terms = HandOverTerms(g.cfg)
	}
	return handover.NewSender(g.exposeParts(), terms)
}

// ReceiveSessions prepares for the sessions of the previous process. Call it before Open.
func (g *Gateway) ReceiveSessions(offer []byte) (*handover.Receiver, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.state != stateNew {
		return nil, errors.New("proxy: ReceiveSessions must come before Open")
	}
	return handover.NewReceiver(g.exposeParts(), offer)
}

// PauseAccepting leaves new connections in the queues of the listening sockets, for a successor that shares them. It
// does nothing on systems where sessions cannot move.
func (g *Gateway) PauseAccepting() { g.eachSharedListener((*event.Listener).Pause) }

// ResumeAccepting follows a failed hand-over. It also undoes the successor's changes to the sockets' options.
func (g *Gateway) ResumeAccepting() (err error) {
	for _, w := range g.listWriters() {
		w.handedOver.Store(false)
	}
	g.eachSharedListener(func(ln *event.Listener) { err = errors.Join(err, ln.Resume()) })
	return err
}

func (g *Gateway) eachSharedListener(f func(*event.Listener)) {
	g.whileOpen(func() {
		for _, l := range g.listeners {
			if l.ln != nil && g.events.CanFreeze() {
				f(l.ln)
			}
		}
	})
}

// whileOpen calls f under g.mu if the gateway is open.
func (g *Gateway) whileOpen(f func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.state == stateOpen {
		f()
	}
}

// listWriters returns the writers by handover.Queue.
func (g *Gateway) listWriters() []*batchWriter {
	return []*batchWriter{
		handover.Bindings: &g.bindings.batchWriter, handover.RuleBindings: &g.ruleBinds.batchWriter,
		handover.Confirmations: &g.seen.batchWriter,
	}
}

func (g *Gateway) exposeParts() *handover.Gateway {
	writers := g.listWriters()
	return &handover.Gateway{
		Listeners: describeListeners(g.cfg.Listeners), Tables: g.tables, Sessions: g.sessions, Admission: g.admission,
		Evictions: g.evictions, Carrier: g.carrier, Log: g.connections, Rules: g.rules, Limits: g.guards.limits,
		Hurry: g.hurryPending, Tally: g.traffic.cluster,
		Events: func() (events *event.Group) {
			g.whileOpen(func() { events = g.events })
			return events
		},
		Pending: func() int { return int(g.pendingCount.Load()) },
		Backlog: func() (records []handover.Record) {
			for queue, w := range writers {
				w.handedOver.Store(true)
				for _, r := range w.queue.copyUnwritten() {
					records = append(records, handover.Record{Queue: handover.Queue(queue), Binding: r.Binding, Tenant: r.tenant})
				}
			}
			return records
		},
		WebSocket: func(listener uint8) *websocket.Options { return &g.listeners[listener].upgrade },
		Began:     g.endDuplicate,
		Enqueue:   func(r handover.Record) { writers[r.Queue].add(record{r.Binding, r.Tenant}) },
		Finished: func() { // the previous process may not have confirmed all bindings today
			g.whileOpen(func() { g.background.Go(func() { g.seen.walk(g.ctx, g.tables.Topology().Day) }) })
		},
	}
}
