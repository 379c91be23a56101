package proxy

import (
	"context"
	"maps"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/budget"
	"github.com/turnout-mqtt/turnout/proxy/health"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

// away says whether a session is at another node than the home of its device, and why.
type away uint8

const (
	atHome       away = iota
	awayFallback      // the home could not be reached, or took no more devices
	awayDeclined      // the home answered, and did not accept the device
	awayStandby       // the device is at the standby of its cluster
)

// awayFrom returns how a session that begins at a node stands to the home of its device.
func (p *pendingConn) awayFrom(at *fsm.Node) away {
	if p.decision.Instead != nil {
		return awayStandby
	}
	switch home := p.decision.Home(); {
	case home == nil, home == at, p.assigned: // where such a device came first is its home
		return atHome
	case p.declined:
		return awayDeclined
	}
	return awayFallback
}

const (
	// declinedPause is how long a device stays where it is after its home has declined it, or after it was sent home in vain. It doubles each time.
	declinedPause    = time.Minute
	maxDeclinedPause = 24 * time.Hour
	// watchPause is after how long the closer looks whether anybody still waits for a node that is down.
	watchPause = time.Minute
	// maxSentHome is the number of devices whose returns are remembered.
	maxSentHome = 100_000
)

// returns finds the sessions of devices that are away from home and, once the home has been steady, closes them so that the devices go there. It is
// part of the closer, whose goroutine calls it.
type returns struct {
	view  func() *route.View
	nodes *health.Watcher
	bind  func(fsm.DeviceKey, Place) // records the home of a device

	groups []*homeGroup
	pacers map[fsm.ClusterID]*budget.Pacer
	// sent has the devices that this gateway sent home, by hash of the device key.
	sent map[uint64]sentHome
	due  time.Time // when the next device that was left alone is due; zero: there is none
}

func newReturns(view func() *route.View, nodes *health.Watcher, bind func(fsm.DeviceKey, Place)) *returns {
	return &returns{view: view, nodes: nodes, bind: bind, pacers: map[fsm.ClusterID]*budget.Pacer{}, sent: map[uint64]sentHome{}}
}

// sentHome is a device that was sent home.
type sentHome struct {
	at    int64 // Unix time in nanoseconds
	times uint8 // in a row, each of them in vain but the last
}

// homeGroup are the sessions of devices that have the same home and are not there.
type homeGroup struct {
	home    fsm.NodeID
	standby bool     // they are at the standby of their cluster, which is known to work again
	due     []uint64 // ids
}

// begin begins a walk over all sessions.
func (r *returns) begin() { r.groups, r.due = nil, time.Time{} }

// isDue reports whether a device that was left alone may be sent home by now.
func (r *returns) isDue(now time.Time) bool { return !r.due.IsZero() && !now.Before(r.due) }

// add notes a session if its device belongs on another node of the same cluster. If the brokers move devices away from that node, the device stays where
// it is: a device that they moved may have connected before this gateway learned of it.
func (r *returns) add(now time.Time, s *session, rec fsm.Device, found bool) {
	if found && s.away != atHome && rec.Cluster == s.place.Cluster && r.view().Evicted(&rec) != nil {
		r.bind(s.key, s.place)
		return
	}
	home := r.homeOf(s, rec, found)
	if home == nil {
		return
	}
	if left := r.leftAlone(now, s); left > 0 {
		if at := now.Add(left); r.due.IsZero() || at.Before(r.due) {
			r.due = at
		}
		return
	}
	for _, g := range r.groups {
		if g.home == home.ID && g.standby == (s.away == awayStandby) {
			g.due = append(g.due, s.id)
			return
		}
	}
	r.groups = append(r.groups, &homeGroup{home: home.ID, standby: s.away == awayStandby, due: []uint64{s.id}})
}

// homeOf returns the home of a session's device, nil if the session may stay where it is.
func (r *returns) homeOf(s *session, rec fsm.Device, found bool) *fsm.Node {
	if !found {
		rec = fsm.Device{}
	}
	if s.away == awayStandby {
		return r.view().BackFrom(s.instead, &rec, s.index)
	}
	if s.away == atHome && rec.Version <= s.index { // the decision for this session knew the record
		return nil
	}
	home := r.view().Home(s.place.Cluster, &rec, sessionHash(s.key), s.away != atHome)
	if home == nil || home.ID == s.place.Node {
		return nil
	}
	return home
}

// leftAlone returns for how long a session must not be closed yet, because its home did not want the device lately.
func (r *returns) leftAlone(now time.Time, s *session) time.Duration {
	failed := r.inVain(s)
	if s.away == atHome || failed == 0 && s.away != awayDeclined {
		return 0
	}
	return time.Unix(0, s.since).Add(min(maxDeclinedPause, declinedPause<<failed)).Sub(now)
}

// inVain returns how often in a row the device of a session was sent home and came back elsewhere at once.
func (r *returns) inVain(s *session) uint8 {
	if last := r.sent[sessionHash(s.key)]; s.since-last.at < int64(declinedPause) {
		return last.times
	}
	return 0
}

// pacer returns the pacer of a cluster.
func (r *returns) pacer(now time.Time, c *fsm.Cluster, gateways float64) *budget.Pacer {
	p := r.pacers[c.ID]
	if p == nil {
		p = &budget.Pacer{}
		r.pacers[c.ID] = p
	}
	p.Set(now, float64(c.Spec.ReturnRate())/gateways)
	return p
}

// noteSent remembers that a device was sent home.
func (r *returns) noteSent(now time.Time, s *session) {
	if len(r.sent) >= maxSentHome {
		clear(r.sent)
	}
	r.sent[sessionHash(s.key)] = sentHome{now.UnixNano(), min(r.inVain(s)+1, 16)}
}

// sendHome closes sessions of devices whose home is steady, as fast as the rates of the fleet and of the clusters allow, and returns how long to wait
// for more. A steady node wakes the closer.
func (c *closer) sendHome(ctx context.Context, now time.Time) time.Duration {
	r, pause := c.returns, idlePause
	topo := c.tables.Topology()
	gateways := float64(max(1, len(topo.Gateways)))
	watch := make(map[fsm.NodeID]fsm.ClusterID, len(r.groups))
	maps.Copy(watch, c.drains.probed)
	for _, g := range r.groups {
		cluster := topo.ClusterOfNode(g.home)
		if cluster == nil || cluster.Spec.ReturnRate() == 0 || topo.Settings.Closing.Rate() == 0 {
			continue
		}
		for ctx.Err() == nil {
			s := c.nextAway(g)
			if s == nil {
				break
			}
			if !g.standby {
				watch[g.home] = cluster.ID
				if !r.nodes.Steady(g.home) {
					break
				}
			}
			pacer := r.pacer(now, cluster, gateways)
			if wait := max(c.pacer.Wait(now), pacer.Wait(now)); wait > 0 {
				pause = min(pause, wait)
				break
			}
			g.due = g.due[1:]
			if c.end(s, silentMove()) {
				r.noteSent(now, s)
				c.pacer.Take(now)
				pacer.Take(now)
			}
		}
	}
	r.nodes.Watch(watch)
	if len(watch) > 0 {
		pause = min(pause, watchPause)
	}
	if !r.due.IsZero() {
		pause = min(pause, max(0, r.due.Sub(now)))
	}
	return pause
}

// silentMove is the ending for a device that is to come back at once, and to another node. It sees its connection close: some clients, those with
// libmosquitto for example, do not connect again after a DISCONNECT.
func silentMove() ending { return ending{cause: relay.CauseMoved} }

// nextAway returns the first session of a group whose device still belongs on its home. It stays in the group. nil: there is none.
func (c *closer) nextAway(g *homeGroup) *session {
	for ; len(g.due) > 0; g.due = g.due[1:] {
		s := c.sessions.get(g.due[0])
		if s == nil || s.state.Load() != closingNot {
			continue
		}
		rec, found := c.tables.Device(s.key)
		if home := c.returns.homeOf(s, rec, found); home != nil && home.ID == g.home {
			return s
		}
	}
	g.due = nil
	return nil
}
