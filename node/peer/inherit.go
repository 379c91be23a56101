package peer

import "github.com/turnout-mqtt/turnout/fsm"

// Standing is what a running gateway has achieved since its start. A Peer that inherits it continues as after a short
// partition, so it is ready without a leader. It passes between releases: fields may only be added.
type Standing struct {
	Index      uint64       `json:"index"` // of the tables; the log is committed up to there
	Knows      fsm.Features `json:"knows"`
	Complete   bool         `json:"complete"`
	MayPlace   bool         `json:"may_place"`
	Ready      bool         `json:"ready"`
	Removed    bool         `json:"removed"`
	GossipPort int          `json:"gossip_port"` // kept if the configuration says port 0
}

func (p *Peer) readStanding() Standing {
	s := Standing{
		Index: p.tables.Index(), Knows: p.tables.Knows(), Removed: p.membership.removed.Load(), GossipPort: p.gossip.Port(),
	}
	if p.tables.Halted() == nil { // halted tables may be far behind
		s.Complete, s.MayPlace, s.Ready = p.CaughtUp(), p.MayPlace(), p.membership.ready.Load()
	}
	return s
}

// inheritStanding must precede Open.
func (p *Peer) inheritStanding(s Standing) {
	p.inherited.Store(&s)
	p.complete.Store(s.Complete)
	p.membership.ready.Store(s.Ready)
	p.membership.removed.Store(s.Removed)
	p.membership.removal.confirmed.Store(s.Removed)
}

// inheritance is zero after an ordinary start.
func (c *core) inheritance() Standing {
	if s := c.inherited.Load(); s != nil {
		return *s
	}
	return Standing{}
}

// announcedLevel is the highest feature level that this gateway agrees to. While the old process may still come back,
// that is a level which both know.
func (c *core) announcedLevel() fsm.Features {
	if c.onTrial.Load() {
		return min(c.tables.Knows(), c.inheritance().Knows)
	}
	return c.tables.Knows()
}
