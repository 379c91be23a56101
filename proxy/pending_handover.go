package proxy

import (
	"cmp"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/internal/limit"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// handOver turns the connection into a session after a successful CONNACK. From Adopt on, the relay owns both connections and closes them.
func (p *pendingConn) handOver() {
	if p.stage != stageRecord && p.adoptAssignedID() || p.awaitSharedTopics() {
		return
	}
	g, u := p.g, p.attempt
	g.pending.Add(1) // until the session is in the table, where Close and Drain find it
	g.pendingCount.Add(1)
	defer func() { g.pendingCount.Add(-1); g.pending.Done() }()
	place := Place{Cluster: p.decision.Cluster.ID, Node: u.node.ID}
	if p.decision.Binds(u.node) {
		p.recordBinding(place)
	} else if home := p.decision.FirstHome(); home != 0 {
		p.recordBinding(Place{Cluster: cmp.Or(p.decision.Instead, p.decision.Cluster).ID, Node: home})
	} else if p.decision.Confirm {
		g.seen.enqueue(p.key)
	}
	if p.decision.Claims(u.node) {
		g.bindings.add(g.newRecord(p.key, p.tenant, place))
	}
	g.metrics.duration.Observe(p.ls.loop.Now().Sub(p.accepted).Seconds())
	info := session.Info{
		Key: p.key, ClientID: p.clientID, IDTail: p.idTail, Tenant: p.tenant, Place: place, Away: p.awayFrom(u.node),
		Remote: p.deviceAddr(), Since: p.accepted, Begun: p.begun, Index: p.index, Listener: p.listener.number,
		Version: p.version, MaxPacket: p.maxPacket, Clean: p.clean, DelayedWill: p.delayed, Will: p.will,
	}
	if p.decision.Instead != nil {
		info.StandbyOf = p.decision.Instead.ID
	} else if p.key == "" && info.Away != session.AtHome {
		info.Home = p.decision.Home().ID
	}
	keepAlive := p.keepAlive
	if u.hasServerKeepAlive {
		keepAlive = u.serverKeepAlive
	}
	info.Username, info.KeepAlive, info.Detailed = p.username, keepAlive, true
	p.dev.AllowSilence(time.Duration(keepAlive) * time.Second)
	early, ls := p.early, p.ls
	g.monitor.NoteAccepted(place.Cluster, place.Node, p.identifyDevice())
	p.noteSession(string(u.node.Name))
	traced := p.traceAcceptance()
	pair := relay.Pair{Device: p.dev, Upstream: u.conn, Framer: p.framer, Tally: g.traffic.cluster(place.Cluster), Rules: g.rules}
	if g.carrier.Wants(p.key, p.tenant, place.Cluster, p.persistent) {
		u.answer = p.attachCarrier(&info, &pair)
	}
	if p.key == "" && p.persistent && info.ClientID != "" {
		g.noteKeyless(place.Node)
	}
	if info.Away != session.AtHome && !p.persistent {
		g.noteVisit(&info)
	}
	p.attempt, p.admitted = attempt{}, false // the session owns both now
	p.done(resultAccepted)
	s := g.sessions.Adopt(info, pair) // before the device gets its CONNACK, so that every connected device is listed
	if traced != nil {
		s.SetMirror(traceMirror{traced, s})
	}
	g.TraceSession(s) // a trace may have started before the table listed the session
	g.guards.limits.Attach(s, limit.Debts{})
	s.Start(early, u.answer)
	g.evictions.Added(s)
	ls.sessionBegan(s)
}

// recordBinding queues the binding of an accepted device to its home node, if the limits on new devices allow it.
func (p *pendingConn) recordBinding(at Place) {
	if p.mayRecord() {
		p.g.writerOf(&p.decision).add(p.g.newRecord(p.key, p.tenant, at))
	}
}

// mayRecord asks the limits on new devices whether this one may be recorded.
func (p *pendingConn) mayRecord() bool {
	g := p.g
	if !p.decision.Places() {
		return true
	}
	own := cmp.Or(p.decision.Instead, p.decision.Cluster)
	reached := g.newDevices.Admit(p.ls.loop.Now(), own, p.deviceAddr().Addr(), uint32(p.listener.cfg.NewDevicesPerSource))
	if reached != "" {
		g.metrics.bindings.WithLabelValues(string(reached)).Inc()
	}
	return reached == ""
}

// awayFrom returns how a session that begins at a node stands to the home of its device.
func (p *pendingConn) awayFrom(at *fsm.Node) session.Away {
	if p.decision.Instead != nil {
		return session.AtStandby
	}
	switch home := p.decision.Home(); {
	case home == nil, home == at, p.assigned: // where such a device came first is its home
		return session.AtHome
	case p.declined:
		return session.Declined
	}
	return session.Fallback
}
