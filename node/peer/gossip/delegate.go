package gossip

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"
)

// maxSeen bounds the memory that invented ids can take.
const maxSeen = 4096

// delegate has the methods that memberlist calls. It holds its own lock meanwhile, so they must neither call memberlist nor block.
type delegate struct{ *Gossip }

// note remembers what a gateway says about itself.
func (g *Gossip) note(n *memberlist.Node, alive bool) {
	if info, err := decode(n.Meta); err == nil {
		g.mu.Lock()
		if _, known := g.seen[info.ID]; known || g.makeRoom() {
			g.seen[info.ID] = Member{Info: info, Gossip: n.Address(), Alive: alive}
		}
		g.mu.Unlock()
	}
	select {
	case g.changed <- struct{}{}:
	default:
	}
}

// makeRoom makes sure that one more gateway can be remembered, if necessary by forgetting one that is gone. The caller holds g.mu.
func (g *Gossip) makeRoom() bool {
	if len(g.seen) < maxSeen {
		return true
	}
	for id, m := range g.seen {
		if !m.Alive {
			delete(g.seen, id)
			return true
		}
	}
	return false
}

// NotifyJoin implements memberlist.EventDelegate.
func (d delegate) NotifyJoin(n *memberlist.Node) { d.note(n, true) }

// NotifyLeave implements memberlist.EventDelegate. memberlist calls it for gateways that left and for those that failed.
func (d delegate) NotifyLeave(n *memberlist.Node) { d.note(n, false) }

// NotifyUpdate implements memberlist.EventDelegate.
func (d delegate) NotifyUpdate(n *memberlist.Node) { d.note(n, true) }

var errOtherCluster = errors.New("belongs to another installation")

// NotifyAlive implements memberlist.AliveDelegate: an error keeps a gateway out.
func (d delegate) NotifyAlive(n *memberlist.Node) error {
	info, err := decode(n.Meta)
	if err != nil {
		return err
	}
	if string(info.ID) != n.Name {
		return errors.New("its name is not its id")
	}
	if mine := d.cluster(); mine != "" && info.Cluster != "" && info.Cluster != mine {
		return errOtherCluster
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, known := d.seen[info.ID]; !known && !d.makeRoom() {
		return errors.New("too many gateways") // memberlist would remember every invented name
	}
	return nil
}

// NotifyMerge implements memberlist.MergeDelegate: joining gossip of another cluster fails as a whole, so that the operator sees it.
func (d delegate) NotifyMerge(nodes []*memberlist.Node) error {
	mine := d.cluster()
	for _, n := range nodes {
		info, err := decode(n.Meta)
		if err == nil && n.State == memberlist.StateAlive && mine != "" && info.Cluster != "" && info.Cluster != mine {
			return errOtherCluster
		}
	}
	return nil
}

// conflict is two addresses that claim one id. If it lasts, a data directory was copied. A gateway that came back with another address is in conflict
// with itself until memberlist has forgotten the old address.
type conflict struct {
	first, last time.Time
	have, other string
}

const maxConflicts = 64

// NotifyConflict implements memberlist.ConflictDelegate.
func (d delegate) NotifyConflict(have, other *memberlist.Node) {
	d.mu.Lock()
	defer d.mu.Unlock()
	c, known := d.conflicts[have.Name]
	if !known && len(d.conflicts) >= maxConflicts {
		return
	}
	if !known {
		d.logger.Warn("two addresses for one gateway: it has moved, or a data directory was copied", "id", have.Name, "address", have.Address(), "other", other.Address())
		c.first = time.Now()
	}
	c.last, c.have, c.other = time.Now(), have.Address(), other.Address()
	d.conflicts[have.Name] = c
}

// Conflict describes two gateways with one id if they have been there for longer than patience and were seen within it. It is empty without any.
func (g *Gossip) Conflict(patience time.Duration) string {
	g.mu.Lock()
	defer g.mu.Unlock()
	text := ""
	for _, id := range slices.Sorted(maps.Keys(g.conflicts)) {
		c := g.conflicts[id]
		switch {
		case time.Since(c.last) > patience:
			delete(g.conflicts, id)
		case text == "" && c.last.Sub(c.first) > patience:
			text = fmt.Sprintf("two gateways, at %s and %s, have the id %s: a data directory was copied", c.have, c.other, id)
		}
	}
	return text
}

// NodeMeta implements memberlist.Delegate.
func (d delegate) NodeMeta(int) []byte { return *d.own.Load() }

// NotifyMsg implements memberlist.Delegate.
func (delegate) NotifyMsg([]byte) {}

// GetBroadcasts implements memberlist.Delegate.
func (delegate) GetBroadcasts(int, int) [][]byte { return nil }

// LocalState implements memberlist.Delegate.
func (delegate) LocalState(bool) []byte { return nil }

// MergeRemoteState implements memberlist.Delegate.
func (delegate) MergeRemoteState([]byte, bool) {}
