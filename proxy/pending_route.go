package proxy

import (
	"math/rand/v2"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/route"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// maxShownID is how many bytes of a client identifier the list of sessions shows. Longer ones would fill the memory.
const maxShownID = session.MaxClientID

// keepClientID shares the memory of the key if the two are equal. The hash of a long identifier is the same in all gateways.
func (p *pendingConn) keepClientID(id []byte) {
	if p.clientID = string(p.key); p.clientID != string(id) {
		p.clientID = shown(id)
	}
	if len(id) > maxShownID {
		p.idTail = xxhash.Sum64(id[maxShownID:])
	}
}

// route asks for a place, makes the device key and decides where the CONNECT goes. It returns false when the device was refused or has to wait.
func (p *pendingConn) route(c *mqtt.Connect) bool {
	g := p.g
	if !p.admitted { // otherwise it has waited for the view
		if !p.guardGatewayRates(c) {
			return false
		}
		if reached := g.admission.Admit(p.ls.loop.Now(), p.deviceAddr().Addr(), uint32(p.listener.cfg.ConnectsPerSource)); reached != "" {
			p.refuse(result(reached))
			return false
		}
		p.admitted = true
	}
	var v *route.View
	var req route.Request
	var key []byte
	random := rand.Uint64()
	for range 4 { // again if the topology changed meanwhile, so that record and topology match
		v = g.views.get()
		if v.Identity == nil || g.detached() {
			p.refuse(result(route.NotReady))
			return false
		}
		p.index = g.tables.Index()
		key, req, _ = v.Identity.Request(p.ls.keyBytes[:0], c, certificateOf(p.tls), v.Topology.Settings.Secret, random) // without a key the device is still routed
		p.readRecord(v, &req, c, key)
		if g.tables.Topology() == v.Topology {
			break
		}
	}
	chosen := v.LeftToChoice(&req)
	if chosen && !p.choose(v, &req, key, c) {
		return false
	}
	if !v.Decides(&req, g.health) {
		p.waitForView(v)
		return false
	}
	if !g.caughtUp() {
		g.metrics.provisional.Inc()
	}
	if req.Keyed && !req.Found && !g.mayPlace() {
		p.refuse(result(route.NotReady))
		return false
	}
	p.key, p.known = fsm.DeviceKey(key), req.Found
	p.keepClientID(c.ClientID)
	p.decision = route.Decide(v, &req, g.health, g.cfg.MaxAttempts)
	if r := p.decision.Refusal; r != route.Routed {
		if chosen {
			p.why = p.answer.Text
		}
		p.refuse(result(r))
		return false
	}
	if !p.applyDeviceLimits(v.Topology, c) {
		return false
	}
	if chosen && v.Topology.Settings.Unknown.NeedsLoads() {
		g.loads.placed(&req, p.decision.Cluster.ID)
	}
	return true
}

// readRecord completes a request with the facts of the connection and with the record of its tenant.
func (p *pendingConn) readRecord(v *route.View, req *route.Request, c *mqtt.Connect, key []byte) {
	req.Device, req.Found = p.g.tables.Lookup(key)
	if req.Device.Blocked && req.Device.BlockIsOver(fsm.UnixTime(p.ls.loop.Now().Unix())) {
		req.Device.Blocked = false
	}
	p.ls.facts.Describe(c, key, certificateOf(p.tls), p.origin())
	req.Facts = &p.ls.facts
	p.tenant = v.FindTenant(req)
}

// origin returns what routing rules can match of the connection.
func (p *pendingConn) origin() route.Origin {
	return route.Origin{Listener: p.listener.cfg.Name, ServerName: strings.ToLower(p.tls.ServerName), Source: p.deviceAddr().Addr()}
}

// waitForView routes the CONNECT again when routing rules have been compiled or more hash rings built. That is rare and takes milliseconds; a second after
// the start of a gateway with very many nodes.
func (p *pendingConn) waitForView(v *route.View) {
	post := p.poster()
	p.ls.loop.Arm(&p.timer, p.deadline)
	p.g.views.whenBuilt(v, func() {
		post(func() {
			if p.stage == stageAttempt { // otherwise the device has left
				p.routeAgain()
			}
		})
	})
}

// routeAgain routes a CONNECT that has waited.
func (p *pendingConn) routeAgain() {
	c, err := mqtt.ParseConnect(p.packet, p.g.cfg.Strict)
	if err != nil {
		p.badConnect(err)
		return
	}
	if p.route(&c) {
		p.connectInOrder()
	}
}
