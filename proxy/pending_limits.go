package proxy

import (
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/budget"
	"github.com/turnout-mqtt/turnout/proxy/internal/limit"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/route"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// pendingLimits is what the limits of one device have said about a CONNECT.
type pendingLimits struct {
	ticket    limit.Ticket
	permit    limit.Permit
	atGateway bool // the ticket is for the rate of the gateway or of a source
	permitted bool
	held      bool // the timer stands for the wait of the permit
}

func (p *pendingConn) describeLogin(c *mqtt.Connect) limit.Login {
	login := limit.Login{
		Client:   limit.Client{Key: p.key, ClientID: p.clientID, IDTail: p.idTail, Username: p.username, Remote: p.deviceAddr()},
		Password: c.Password, AuthData: c.AuthData, CommonName: certificateOf(p.tls).CommonName, ServerName: p.tls.ServerName,
	}
	if p.decision.Cluster != nil {
		login.Cluster = p.decision.Cluster.ID
	}
	return login
}

// guardGatewayRates refuses a loop before it spends the rate of the gateway or of its source. It returns false then.
func (p *pendingConn) guardGatewayRates(c *mqtt.Connect) bool {
	loops, now := p.g.guards.loops, p.ls.loop.Now()
	if !loops.IsShort(now, limit.Scope{}) && !loops.IsShort(now, limit.Scope{Source: p.deviceAddr()}) {
		return true
	}
	if v := p.g.views.get(); v.Identity != nil {
		key, _, _ := v.Identity.Request(p.ls.keyBytes[:0], c, certificateOf(p.tls), v.Topology.Settings.Secret, 0)
		p.key = fsm.DeviceKey(key)
	}
	p.keepClientID(c.ClientID)
	p.limits.atGateway = true
	return p.takeTicket(c)
}

func (p *pendingConn) takeTicket(c *mqtt.Connect) (admitted bool) {
	if p.limits.ticket, admitted = p.g.guards.loops.Admit(p.ls.loop.Now(), new(p.describeLogin(c))); !admitted {
		p.why = "it reconnects in a loop while a shared connection rate is used up"
		p.refuse(result(budget.DeviceRate))
	}
	return admitted
}

// applyDeviceLimits judges a routed CONNECT. It returns false when the device was refused or has to wait.
func (p *pendingConn) applyDeviceLimits(topo *fsm.Topology, c *mqtt.Connect) bool {
	now, cluster := p.ls.loop.Now(), p.decision.Cluster
	limits := cluster.Spec.DeviceLimits
	if own := p.decision.Instead; own != nil {
		limits = own.Spec.DeviceLimits.Over(limits)
	}
	if rule := topo.RuleOf(p.tenant); rule != nil {
		limits = rule.DeviceLimits.Over(limits)
	}
	if limits.Active() && !p.limits.permitted {
		p.limits.permit = p.g.guards.limits.AdmitConnect(now, new(p.describeLogin(c)), limits, c.KeepAlive)
		p.limits.permitted = true
		switch permit := &p.limits.permit; {
		case permit.Refused:
			p.why = "its cluster or rule limits the connects per minute of each device"
			p.refuse(result(budget.DeviceRate))
			return false
		case permit.Wait > 0:
			p.holdConnect(permit.Wait)
			return false
		}
	}
	hasRate := cluster.Spec.ConnectsPerSecond > 0 || cluster.Spec.NodeConnectsPerSecond > 0
	if hasRate && !p.limits.atGateway && p.g.guards.loops.IsShort(now, limit.Scope{Cluster: cluster.ID}) {
		return p.takeTicket(c)
	}
	return true
}

func (p *pendingConn) holdConnect(wait time.Duration) {
	p.limits.held, p.deadline = true, p.deadline.Add(wait)
	p.arm(wait)
	p.dev.Resume()
}

func (p *pendingConn) releaseConnect() {
	p.limits.held = false
	p.routeAgain()
}

// settleLimits tells the limits what became of the CONNECT. It runs before the device can try again.
func (p *pendingConn) settleLimits(res result) {
	guards, now := &p.g.guards, p.ls.loop.Now()
	switch budget.Limit(res) {
	case budget.GatewayRate:
		guards.loops.NoteShortage(now, limit.Scope{})
	case budget.SourceRate:
		guards.loops.NoteShortage(now, limit.Scope{Source: p.deviceAddr()})
	case budget.ClusterRate, budget.NodeRate:
		guards.loops.NoteShortage(now, limit.Scope{Cluster: p.decision.Cluster.ID})
	}
	if p.limits.ticket != (limit.Ticket{}) {
		guards.loops.Settle(now, p.limits.ticket, p.findOutcome(res))
	}
	if p.limits.permitted {
		guards.limits.SettleConnect(now, &p.limits.permit, p.findOutcome(res))
	}
	p.limits = pendingLimits{}
}

func (p *pendingConn) findOutcome(res result) limit.Outcome {
	switch res {
	case resultAccepted:
		if p.sharesKey() {
			return limit.AcceptedBeside
		}
		return limit.Accepted
	case resultBroker, result(route.Blocked), result(route.RuleRefuses), result(route.UnknownDevice),
		result(route.RegistryRefused), result(route.KeyTooLong):
		return limit.Rejected
	case resultBrokerClosed:
		if p.closes > 0 { // the node serves other devices
			return limit.Rejected
		}
	case resultHangup:
		if !p.ignored {
			return limit.Abandoned
		}
	case result(budget.TooManySessions), result(budget.GatewayRate), result(budget.SourceRate):
		return limit.Unspent
	case result(budget.ClusterRate), result(budget.NodeRate):
		if !p.limits.atGateway && p.attempts == 0 {
			return limit.Unspent
		}
	}
	return limit.Failed
}

// sharesKey reports whether another client ID is connected under the device's key.
func (p *pendingConn) sharesKey() bool {
	if p.key == "" || string(p.key) == p.clientID {
		return false
	}
	others, _ := p.g.sessions.List(session.Filter{Key: p.key}, 0, 2)
	return slices.ContainsFunc(others, func(s *session.Session) bool { return s.ClientID() != p.clientID || s.IDTail() != p.idTail })
}
