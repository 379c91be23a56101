package legacy

import (
	"context"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/node/internal/events"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

// After a crash, no other gateway would know which devices were connected there. So each gateway copies the sessions of
// its neighbour, the running gateway before it in a ring. It lists them once, and then follows the neighbour's events.

// Fleet knows the other gateways.
type Fleet interface {
	// Gateways returns all gateways in an order that all agree on. ok is false while this one cannot tell which ones run.
	Gateways() (list []Neighbour, ok bool)
	// FollowDevices returns what happened to the devices of a gateway after a position. Position 0 is the present.
	FollowDevices(ctx context.Context, gateway string, after uint64) (News, error)
	// EachSession calls f for every session of a gateway.
	EachSession(ctx context.Context, gateway string, f func(*connlog.Entry)) error
}

// Neighbour is a gateway of the fleet.
type Neighbour struct {
	ID, Name string
	Alive    bool
}

// News is what happened to the devices of a gateway.
type News = events.DeviceNews

// sessionCopy holds the sessions of another gateway.
type sessionCopy struct {
	gateway  Neighbour
	sessions map[uint64]copiedSession // by device
	places   []place
	position uint64    // of the last news; 0: nothing is known yet
	complete bool      // sessions has all of them
	listed   time.Time // when they were last listed; only the watching goroutine uses it

	crashedAt time.Time
	resumed   bool // the gateway seemed to have crashed, and the next news tell whether it did
}

// copiedSession is small, because there may be millions.
type copiedSession struct {
	text  string // device key and client identifier, once if they are the same
	split int32  // length of the key, -1 if they are the same
	place uint32 // index in sessionCopy.places
	begun int64  // see connlog.Entry
}

type place struct{ cluster, node string }

func newSessionCopy(g Neighbour) *sessionCopy {
	return &sessionCopy{gateway: g, sessions: map[uint64]copiedSession{}}
}

// noteEntry takes in that a session began or ended. An entry may come twice, or repeat a listed session.
func (c *sessionCopy) noteEntry(e *connlog.Entry) {
	id, _, _ := identifyDevice(e.Key, e.ClientID)
	have, known := c.sessions[id]
	switch {
	case isAnonymous(e), known && have.begun > e.Begun:
	case e.Event == connlog.Ended:
		delete(c.sessions, id)
	case e.Event == connlog.Connected:
		at := slices.Index(c.places, place{e.Cluster, e.Node}) // there are few
		if at < 0 {
			at, c.places = len(c.places), append(c.places, place{e.Cluster, e.Node})
		}
		s := copiedSession{text: e.Key, split: -1, place: uint32(at), begun: e.Begun}
		if e.ClientID != e.Key {
			s.text, s.split = e.Key+e.ClientID, int32(len(e.Key))
		}
		c.sessions[id] = s
	}
}

func (c *sessionCopy) forgetOlder(id uint64, begun int64) {
	if s, ok := c.sessions[id]; ok && s.begun < begun {
		delete(c.sessions, id)
	}
}

// forgetOlderCopies takes in that a session began on some gateway. The caller holds p.mu.
func (p *Presence) forgetOlderCopies(id uint64, begun int64) {
	if p.watched != nil {
		p.watched.forgetOlder(id, begun)
	}
	for _, c := range p.crashed {
		c.forgetOlder(id, begun)
	}
}

// listPause is the least time between two listings of all sessions, in case news are lost again and again.
const listPause = 10 * time.Second

// watchNeighbour looks for crashes and updates the copy, until the directory works.
func (p *Presence) watchNeighbour(ctx context.Context) {
	p.mu.Lock()
	retired := p.adopt != nil
	if retired {
		p.watched = nil
	}
	p.mu.Unlock()
	if retired || p.options.Queue.IsUpgrading() {
		return
	}
	if list, ok := p.options.Fleet.Gateways(); ok {
		p.updateCopy(ctx, p.detectCrashes(list, time.Now()))
	}
}

func (p *Presence) updateCopy(ctx context.Context, c *sessionCopy) {
	for c != nil && ctx.Err() == nil {
		news, err := p.options.Fleet.FollowDevices(ctx, c.gateway.ID, c.position)
		if err != nil {
			return // detectCrashes finds out whether the gateway has crashed
		}
		p.mu.Lock()
		switch {
		case news.Restarted:
			c = p.noteRestart(c, time.Now())
		case c.resumed:
			p.reportBack(c, time.Now())
		}
		if c.complete = c.complete && !news.Gap; c.complete {
			for i := range news.Entries {
				c.noteEntry(&news.Entries[i])
			}
		}
		c.position = news.Last
		complete := c.complete
		p.mu.Unlock()
		switch {
		case complete && !news.More, !complete && time.Since(c.listed) < listPause:
			return
		case !complete:
			p.listSessions(ctx, c)
		}
	}
}

// listSessions copies all sessions of a gateway. Changes during the listing are in the news after c.position.
func (p *Presence) listSessions(ctx context.Context, c *sessionCopy) {
	c.listed = time.Now()
	fresh := newSessionCopy(c.gateway)
	err := p.options.Fleet.EachSession(ctx, c.gateway.ID, fresh.noteEntry)
	p.mu.Lock()
	defer p.mu.Unlock()
	if c.complete = err == nil; c.complete {
		c.sessions, c.places = fresh.sessions, fresh.places
	}
}
