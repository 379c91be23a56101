package legacy

import (
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/directory"
)

const (
	farewellLifetime = time.Minute      // a gateway that ends this soon after its farewell has not crashed
	crashLifetime    = 30 * time.Second // a crash is no longer reported this long after offline_after
	maxReported      = 20_000           // devices of crashed gateways, in one second
)

// lifecycle is what this gateway has seen of the life of another one.
type lifecycle struct {
	died     time.Time // zero: it runs
	farewell time.Time // when it said that it stops
	done     bool      // its end was reported, or needs no report
}

// detectCrashes reports the crashed gateways whose next running gateway is this one. It returns the copy to update.
func (p *Presence) detectCrashes(list []Neighbour, now time.Time) *sessionCopy {
	p.mu.Lock()
	defer p.mu.Unlock()
	self := p.options.Self()
	seen := map[string]lifecycle{}
	for i, g := range list {
		s, known := p.seen[g.ID]
		switch {
		case g.ID == self || !g.Alive && !known: // it ended before this gateway began
			continue
		case g.Alive && !s.died.IsZero(): // it is back
			s = lifecycle{}
		case !g.Alive && s.died.IsZero():
			s.died, s.done = now, now.Sub(s.farewell) < farewellLifetime
		}
		if !g.Alive && !s.done && findRunning(list, i, +1).ID == self {
			p.reportCrash(g, now)
			s.done = true
		}
		s.done = s.done || !s.died.IsZero() && now.Sub(s.died) > p.options.OfflineAfter+crashLifetime
		seen[g.ID] = s
	}
	p.seen = seen
	p.watch(findRunning(list, slices.IndexFunc(list, func(g Neighbour) bool { return g.ID == self }), -1))
	return p.watched
}

// findRunning returns the nearest running gateway after (+1) or before (-1) the one at i, or else the zero value.
func findRunning(ring []Neighbour, i, direction int) Neighbour {
	for k := 1; i >= 0 && k < len(ring); k++ {
		if g := ring[(i+direction*k+len(ring))%len(ring)]; g.Alive {
			return g
		}
	}
	return Neighbour{}
}

// watch makes g the neighbour. If g seemed to have crashed, the copy goes on after its last news. The caller holds p.mu.
func (p *Presence) watch(g Neighbour) {
	if !g.Alive {
		p.watched = nil
	} else if p.watched == nil || p.watched.gateway.ID != g.ID {
		p.watched = newSessionCopy(g)
		for _, c := range p.crashed {
			if c.gateway.ID == g.ID {
				p.watched.position, p.watched.resumed = c.position, true
			}
		}
	}
}

// reportBack reports that a gateway was only cut off, so its sessions go on. The caller holds p.mu.
func (p *Presence) reportBack(c *sessionCopy, now time.Time) {
	g := c.gateway
	c.resumed = false
	p.crashed = slices.DeleteFunc(p.crashed, func(c *sessionCopy) bool { return c.gateway.ID == g.ID })
	p.options.Logger.Warn("a gateway that seemed to be gone was only cut off", "gateway", g.ID, "name", g.Name)
	p.options.Queue.ReportGateway(directory.GatewayEvent{Change: directory.GatewayBack, ID: fsm.GatewayID(g.ID), Name: g.Name, At: now})
}

// reportCrash reports that a gateway is gone, and begins to wait for its devices. The caller holds p.mu.
func (p *Presence) reportCrash(g Neighbour, now time.Time) {
	e := directory.GatewayEvent{Change: directory.GatewayLost, ID: fsm.GatewayID(g.ID), Name: g.Name, At: now}
	if c := p.watched; c != nil && c.gateway.ID == g.ID && c.complete {
		p.options.Logger.Warn("a gateway is gone; waiting for its devices", "gateway", g.ID, "name", g.Name, "devices", len(c.sessions))
		e.Devices, c.crashedAt = new(len(c.sessions)), now
		p.crashed, p.watched = append(p.crashed, c), nil
	} else {
		p.options.Logger.Warn("a gateway is gone, and its devices are not known here", "gateway", g.ID, "name", g.Name)
	}
	p.options.Queue.ReportGateway(e)
}

// noteRestart returns a new copy for the neighbour. A restart without a farewell was a crash. The caller holds p.mu.
func (p *Presence) noteRestart(c *sessionCopy, now time.Time) *sessionCopy {
	if !c.resumed && now.Sub(p.seen[c.gateway.ID].farewell) > farewellLifetime {
		p.reportCrash(c.gateway, now)
	}
	p.watched = newSessionCopy(c.gateway)
	return p.watched
}

// Farewell takes in that another gateway stops in order and has passed on its departures.
func (p *Presence) Farewell(gateway string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s, known := p.seen[gateway]; known {
		s.farewell = time.Now()
		p.seen[gateway] = s
	}
}

// reportCrashedDevices reports as many devices of crashed gateways as the queue has room for. The caller holds p.mu.
func (p *Presence) reportCrashedDevices(now time.Time) {
	room := min(maxReported, p.options.Queue.Backlog().Room)
	for _, c := range p.crashed {
		if now.Sub(c.crashedAt) < p.options.OfflineAfter {
			continue
		}
		for id, s := range c.sessions {
			if room <= 0 {
				return
			}
			delete(c.sessions, id)
			if p.reportUnlessBack(newDeparture(c.describeLost(s), s.begun, now)) {
				room--
			}
		}
	}
	p.crashed = slices.DeleteFunc(p.crashed, func(c *sessionCopy) bool {
		return len(c.sessions) == 0 && now.Sub(c.crashedAt) > p.options.OfflineAfter
	})
}

// describeLost describes the end of a session in the crash of its gateway.
func (c *sessionCopy) describeLost(s copiedSession) directory.Device {
	key, clientID, at := s.text, s.text, c.places[s.place]
	if s.split >= 0 {
		key, clientID = s.text[:s.split], s.text[s.split:]
	}
	return directory.Device{
		At: c.crashedAt.UnixMilli(), Key: fsm.DeviceKey(key), ClientID: clientID, Cluster: fsm.ClusterName(at.cluster),
		Node: fsm.NodeName(at.node), Reason: "gateway_lost", Gateway: fsm.GatewayID(c.gateway.ID), GatewayName: c.gateway.Name,
	}
}
