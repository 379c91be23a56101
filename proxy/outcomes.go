package proxy

import (
	"context"
	"net/netip"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/cause"
	"github.com/turnout-mqtt/turnout/proxy/dial"
	"github.com/turnout-mqtt/turnout/proxy/health"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/route"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// maxProbeWait keeps the alarm about a frozen node within 30 s, however long devices may wait.
const maxProbeWait = 10 * time.Second

// Monitor returns what gathers this gateway's evidence about brokers. The caller runs it.
func (g *Gateway) Monitor() *health.Monitor { return g.monitor }

func newMonitor(g *Gateway) *health.Monitor {
	check := func(ctx context.Context, c *fsm.Cluster, n fsm.Node) (cause.Cause, bool) {
		return g.brokers.CheckNode(ctx, c, n, min(g.cfg.ConnectTimeout, maxProbeWait))
	}
	return health.NewMonitor(g.tables, g.health, check, func() map[fsm.NodeID]int {
		byNode := map[fsm.NodeID]int{}
		for place, n := range g.sessions.Counts() {
			byNode[place.Node] += n
		}
		return byNode
	})
}

func (g *Gateway) probeForStandby(ctx context.Context, c *fsm.Cluster, n fsm.Node) bool {
	ctx, cancel := context.WithTimeout(ctx, dial.ProbeTimeout)
	defer cancel()
	return g.monitor.ProbeNode(ctx, c, n)
}

// identifyDevice returns a hash that is the same on all gateways. A device without a name has only its address.
func identifyDevice(key fsm.DeviceKey, clientID string, idTail uint64, from netip.AddrPort) uint64 {
	switch {
	case key != "":
		return xxhash.Sum64String(string(key))
	case clientID != "":
		return xxhash.Sum64String(clientID) ^ idTail
	}
	address := from.Addr().As16()
	return xxhash.Sum64(address[:])
}

func (p *pendingConn) identifyDevice() uint64 {
	return identifyDevice(p.key, p.clientID, p.idTail, p.remote)
}

// identifySender knows a new device by its address, because it may invent a client identifier for each attempt. In a
// cluster without records, every device would look new.
func (p *pendingConn) identifySender() uint64 {
	if c := p.decision.Cluster; p.known || c != nil && c.Spec.NotSticky {
		return p.identifyDevice()
	}
	return identifyDevice("", "", 0, p.remote)
}

// reportRefusal tells the monitor of a device that its cluster did not serve. Blocks, rules and limits do not count.
func (p *pendingConn) reportRefusal(res result) {
	switch res {
	case resultBroker, resultBrokerClosed, resultUnavailable, result(route.NoNode):
	default:
		if !p.ignored {
			return
		}
	}
	if c := p.decision.Cluster; c != nil {
		p.g.monitor.NoteRefused(c.ID, p.identifyDevice(), p.known)
	}
}

// reportEnd tells the monitor of a session whose end nobody asked for.
func (g *Gateway) reportEnd(s *session.Session, st relay.Stats, ending *session.Ending) {
	if ending == nil && st.Cause != relay.CauseShutdown && !s.SentDisconnect() {
		g.monitor.NoteLost(s.Place.Cluster, identifyDevice(s.Key, s.ClientID(), s.IDTail(), s.Remote()))
	}
}
