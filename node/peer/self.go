package peer

import (
	"context"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// ID returns the id of this gateway, valid after Open.
func (p *Peer) ID() fsm.GatewayID { return p.id }

// ClusterID returns the id of the cluster of gateways, empty while this gateway is not a member.
func (p *Peer) ClusterID() string { return p.clusterID() }

// Addr returns the advertised address of the peer port, valid after Open.
func (p *Peer) Addr() string { return p.address }

// GossipAddr returns the advertised address of gossip, valid after Open.
func (p *Peer) GossipAddr() string {
	if p.gossip == nil {
		return ""
	}
	return p.gossip.Address()
}

// Leader returns the leader that this gateway knows of.
func (p *Peer) Leader() (id fsm.GatewayID, ok bool) {
	c := p.raft.Load()
	if c == nil {
		return "", false
	}
	t, ok := c.leader()
	return t.ID, ok
}

// IsLeader reports whether this gateway leads, as far as it knows: another one may have been elected meanwhile.
func (p *Peer) IsLeader() bool { return p.isLeader() }

// LeaderContact is the time since this gateway heard the leader: 0 on the leader, negative if it never did.
func (p *Peer) LeaderContact() time.Duration {
	c := p.raft.Load()
	if c == nil {
		return -1
	}
	return lastContact(c)
}

// CaughtUp reports whether the tables have caught up with a leader since the start. Once true, it stays true.
func (p *Peer) CaughtUp() bool { return p.complete.Load() }

// MayPlace reports whether a device without a record counts as new and gets a node from the ring. This is so if the tables are complete. It is also so if they
// come from the disk and no leader has been known for [Timing.Alone], because devices could not connect while the gateway waited for one.
func (p *Peer) MayPlace() bool {
	return p.complete.Load() || p.inheritance().MayPlace || p.resumed.Load() && p.leaders.absent() >= p.timing.Alone
}

// Ready reports whether this gateway is a member with a row in the roster whose tables have caught up since the start. It stays ready without a leader
// or a quorum, because it continues to route. After a start without them it is ready once it may place devices. It is not ready while its tables
// cannot follow the log or its disk is slow, nor after it was removed.
func (p *Peer) Ready() bool {
	known := p.membership.ready.Load()
	if !known && p.MayPlace() {
		_, known = p.tables.Topology().Gateway(p.id)
	}
	return known && !p.membership.removed.Load() && p.tables.Halted() == nil && !p.diskHealth().Slow
}

// Remove removes a gateway from the cluster for good: first from the Raft configuration, then from the roster. If it is interrupted, call it again to
// finish. It returns the index of the change of the roster, 0 if there was no row, when the tables of this gateway have reached it. Errors are of
// type *fsm.Error:
//   - fsm.CodeNotFound: neither the configuration nor the roster has it;
//   - fsm.CodeInUse: it answers and is not draining, unless force is set; or too few of the remaining voters answer, whether or not force is set;
//   - fsm.CodeNoLeader: nothing was changed;
//   - fsm.CodeUnknown: it may or may not be removed;
//   - fsm.CodeTimeout: it is removed, but not in the tables of this gateway yet.
//
// by is written into the history of changes; nil writes nothing. A leader that is removed hands over first. Without a deadline in ctx it takes 15 s at most.
func (p *Peer) Remove(ctx context.Context, id fsm.GatewayID, force bool, by *fsm.Author) (index uint64, err error) {
	return p.admission.remove(ctx, removeRequest{ID: id, Force: force, Author: by})
}
