package proxy

import (
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

const (
	begunPause  = 100 * time.Millisecond // between two batches of an event loop
	maxBegun    = 1024                   // sessions in one batch
	begunQueued = 256                    // batches that wait to be sent
)

// endDuplicate ends the older one if the device of s has two sessions on this gateway.
func (g *Gateway) endDuplicate(s *session.Session) {
	if !g.cfg.Takeover {
		return
	}
	topo := g.tables.Topology()
	sameDevice := func(o *session.Session) bool { return o != s && !topo.Separates(o.Tenant, s.Tenant) }
	if other := g.sessions.Newest(s.Key, s.ClientID(), sameDevice); other != nil {
		other.YieldTo(s.Notice(DeviceHash{}))
		s.YieldTo(other.Notice(DeviceHash{}))
	}
}

// sessionBegan ends the older session of the device on this gateway, and has the other gateways told. It runs on the loop of the session.
func (ls *loopState) sessionBegan(s *session.Session) {
	g := ls.g
	g.endDuplicate(s)
	if !g.cfg.Takeover || g.sessions.Watched() {
		return // the session directory finds sessions on other gateways
	}
	if topo := g.tables.Topology(); len(topo.Gateways) < 2 || topo.Features < fsm.FeaturesSecond {
		return // older releases do not know the question
	}
	d, ok := session.HashDevice(s.Key, s.ClientID())
	if !ok {
		return
	}
	if len(ls.begun) == 0 {
		ls.loop.Arm(&ls.begunTimer, ls.loop.Now().Add(begunPause))
	}
	if ls.begun = append(ls.begun, s.Notice(d)); len(ls.begun) == maxBegun {
		ls.sendBegun()
	}
}

// sendBegun hands the batch over. It never waits.
func (ls *loopState) sendBegun() {
	ls.loop.Disarm(&ls.begunTimer)
	select {
	case ls.g.begun <- ls.begun:
	default:
		ls.g.NoticesDropped(len(ls.begun))
	}
	ls.begun = nil
}

// Begun returns the batches of sessions that began here, for the other gateways.
func (g *Gateway) Begun() <-chan []Begun { return g.begun }

// NoticesDropped counts notices of sessions that did not reach another gateway.
func (g *Gateway) NoticesDropped(n int) { g.metrics.notices.Add(float64(n)) }

// Now returns the present Moment, for the clocks of the other gateways.
func (g *Gateway) Now() Moment { return g.sessions.Clock.Next() }

// TakeOver ends the sessions here that are older than these sessions of another gateway, and returns those here that are newer: the other gateway ends
// its own ones. now is the time there. Any goroutine may call it.
func (g *Gateway) TakeOver(now Moment, begun []Begun) (newer []Begun) {
	g.sessions.Clock.Observe(now)
	if !g.cfg.Takeover {
		return nil
	}
	topo := g.tables.Topology()
	var latest []Begun // of their devices
	for _, b := range begun {
		s := g.sessions.NewestOfHash(b.Device, func(s *session.Session) bool { return !topo.Separates(s.Tenant, b.Tenant) })
		if s != nil && s.Begun > b.At {
			if s.Place.Node != b.Node {
				newer = append(newer, s.Notice(b.Device))
			}
			continue
		}
		if s != nil {
			s.YieldTo(b)
		}
		if g.elsewhere != nil {
			latest = append(latest, b)
		}
	}
	if len(latest) > 0 {
		g.elsewhere(latest)
	}
	return newer
}

// HasSession reports whether the device has a session here.
func (g *Gateway) HasSession(d DeviceHash) bool { return g.sessions.NewestOfHash(d, nil) != nil }

// HashDevice returns the hash of a device. ok is false if gateways do not tell each other of its sessions, because the device key or the client identifier
// is missing or too long.
func HashDevice(key, client string) (d DeviceHash, ok bool) {
	return session.HashDevice(fsm.DeviceKey(key), client)
}
