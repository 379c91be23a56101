package proxy

import (
	"cmp"
	"context"
	"fmt"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/internal/trace"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

type (
	// TraceRequest starts or continues a trace.
	TraceRequest = trace.Request
	// TraceBatch is the answer to a TraceRequest.
	TraceBatch = trace.Batch
	// TraceLine is one line of a TraceBatch.
	TraceLine = trace.Line
)

// Traces returns the gateway's traces, which the listeners of applications share.
func (g *Gateway) Traces() *trace.Hub { return &g.traces }

// beginTrace shows the CONNECT once, if a trace wants it. Several steps call it: a device may be refused before it is
// routed or get its key from the broker, and a trace may start at any time.
func (p *pendingConn) beginTrace() {
	if !p.g.traces.Active() || p.trace != nil || p.version == 0 {
		return
	}
	c := trace.Client{Key: p.key, Listener: p.listener.cfg.Name, Remote: p.deviceAddr(), Version: p.version}
	if own := cmp.Or(p.decision.Instead, p.decision.Cluster); own != nil {
		c.Cluster = own.Name
	} else if c.Key == "" {
		c.Key = p.findUnroutedKey()
	}
	if p.g.traces.Wants(&c) {
		p.trace = p.g.traces.NewConn(c)
		p.trace.Begin(p.packet, p.deadline.Add(-p.g.cfg.ConnectTimeout))
	}
}

func (p *pendingConn) findUnroutedKey() fsm.DeviceKey {
	v := p.g.views.get()
	c, err := mqtt.ParseConnect(p.packet, false)
	if err != nil || v.Identity == nil {
		return ""
	}
	key, _ := v.Identity.Key(nil, &c, certificateOf(p.tls), v.Topology.Settings.Secret)
	return fsm.DeviceKey(key)
}

// traceRefusal shows the last packet, if there is one, and why the device got no session.
func (p *pendingConn) traceRefusal(packet []byte, res result) {
	if p.stage == stageLinger {
		return // already shown
	}
	if p.beginTrace(); p.trace != nil {
		p.trace.Observe(relay.FromDevice, p.framer, p.early)
		p.trace.Observe(relay.ToDevice, mqtt.Framer{}, packet)
		p.trace.Close("not connected: " + cmp.Or(p.explainRefusal(res), string(res)))
	}
}

// traceAcceptance shows which broker took the device. It returns nil if no trace has followed the connection.
func (p *pendingConn) traceAcceptance() *trace.Conn {
	if p.beginTrace(); p.trace != nil {
		for _, try := range p.tries {
			p.trace.Note("node " + try.Node + " was tried: " + cmp.Or(try.Text, try.Reason))
		}
		p.trace.Note(fmt.Sprintf("accepted by %s/%s", p.decision.Cluster.Name, p.attempt.node.Name))
	}
	return p.trace
}

// traceMirror passes a session's bytes to its traces, and removes itself after the last one.
type traceMirror struct {
	*trace.Conn
	session *session.Session
}

// Observe implements relay.Mirror.
func (m traceMirror) Observe(direction int, f mqtt.Framer, chunk []byte) {
	if m.Conn.Observe(direction, f, chunk); !m.Traced() {
		m.session.SetMirror(nil)
	}
}

// TraceSession lets the running traces follow a session. Call it on the session's loop, once the table lists it.
func (g *Gateway) TraceSession(s *session.Session) {
	if !g.traces.Active() {
		return
	}
	if c := g.describeClient(s); g.traces.Wants(&c) && s.Connected() {
		m, ok := s.Mirror().(traceMirror)
		if !ok {
			m = traceMirror{g.traces.NewConn(c), s}
			s.SetMirror(m)
		}
		m.Attach()
	}
}

func (g *Gateway) describeClient(s *session.Session) trace.Client {
	c := trace.Client{Key: s.Key, Listener: g.cfg.Listeners[s.Listener].Name, Remote: s.Remote(), Version: s.Version}
	if own := g.tables.Topology().ClusterByID(cmp.Or(s.StandbyOf(), s.Place.Cluster)); own != nil {
		c.Cluster = own.Name
	}
	return c
}

// attachSessions returns once a new trace follows its running sessions.
func (g *Gateway) attachSessions(ctx context.Context, r *trace.Request) {
	done, posted := make(chan struct{}, trace.MaxConns+1), 0 // one too many makes the trace say so
	for after, more := uint64(0), true; more && posted < cap(done); more = after != 0 {
		var page []*session.Session
		page, after = g.sessions.List(session.Filter{Key: r.Key}, after, session.ScanBatch)
		for _, s := range page {
			attach := func() { g.TraceSession(s); done <- struct{}{} }
			if posted < cap(done) && r.Covers(new(g.describeClient(s))) && s.Loop().Post(attach) {
				posted++
			}
		}
	}
	for range posted {
		select {
		case <-done:
		case <-ctx.Done():
		case <-g.ctx.Done():
		}
	}
}

// traceEnd shows why a session ended.
func traceEnd(s *session.Session, st relay.Stats, ending *session.Ending) {
	if m, ok := s.Mirror().(traceMirror); ok {
		text := endText(nameEndReason(st), st.Cause)
		if ending != nil && ending.Cause == st.Cause {
			text = cmp.Or(ending.Text, text)
		}
		m.Close("ended: " + text)
	}
}
