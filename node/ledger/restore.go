package ledger

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

// FollowRestores corrects the places of this gateway's connections after each restore of a backup, until ctx ends. A
// backup may name a place that a session has left since, where messages would be acknowledged and lost. It does
// the same when a cluster begins to carry sessions, because the tables then presume each session at its home.
// A successor calls it once it has all sessions. It repeats their unfinished copies, because no CONNECT will.
func (l *Ledger) FollowRestores(ctx context.Context, connections iter.Seq2[fsm.SessionOwner, fsm.Place]) {
	topo := l.tables.Topology()
	seen := readBaseline(topo)
	if l.inherited != nil && topo.CarriesSessions() {
		topo, seen = nil, *l.inherited
		for owner, at := range connections {
			l.copier.noteConnect(owner, at)
		}
	}
	for {
		var err error
		if topo, err = l.tables.WaitTopology(ctx, topo); err != nil || l.tables.WaitIndex(ctx, topo.Index) != nil {
			return
		}
		restored := topo.CarriesSessions() && l.tables.RestoredAfter(seen.Index)
		if restored || topo.CarriesSessions() && beginsCarrying(seen, topo) {
			l.correctConnections(ctx, connections, correction{restored, seen.NotCarrying})
		}
		seen = readBaseline(topo)
	}
}

// arrivalPause is the time between two looks at the carries that a correction waits for.
const arrivalPause = 100 * time.Millisecond

// correction says why the tables may have sessions at wrong places.
type correction struct {
	restored    bool                   // any session may be wrong
	notCarrying map[fsm.ClusterID]bool // otherwise, only those in these clusters, which did not carry sessions
}

// correctConnections corrects a device in the middle of a carry later, in the background. The carry switches only when
// the new broker has the subscriptions, and an earlier switch would lose messages.
func (l *Ledger) correctConnections(
	ctx context.Context, connections iter.Seq2[fsm.SessionOwner, fsm.Place], why correction,
) {
	if arriving := l.correctArrived(ctx, connections, why); len(arriving) > 0 {
		l.tasks.start(func(ctx context.Context) {
			for len(arriving) > 0 && sleep.For(ctx, arrivalPause) {
				arriving = l.correctArrived(ctx, l.selectConnected(ctx, arriving), why)
			}
		})
	}
}

// correctArrived returns the connections that it has left out, because their carries have yet to switch.
func (l *Ledger) correctArrived(
	ctx context.Context, connections iter.Seq2[fsm.SessionOwner, fsm.Place], why correction,
) (arriving map[connection]bool) {
	arriving = map[connection]bool{}
	arrived := func(yield func(fsm.SessionOwner, fsm.Place) bool) {
		for owner, at := range connections {
			if c := (connection{owner, at}); arriving[c] || l.writer.o.Arriving(owner, at) {
				arriving[c] = true
			} else if !yield(owner, at) {
				return
			}
		}
	}
	if l.correctPlaces(ctx, arrived, why); why.restored {
		l.repeatCopies(ctx, arrived)
	}
	return arriving
}

// selectConnected yields the devices that are still connected. It first waits for the notes of their carries, which may
// say that the old broker has refused the login.
func (l *Ledger) selectConnected(ctx context.Context, all map[connection]bool) iter.Seq2[fsm.SessionOwner, fsm.Place] {
	return func(yield func(fsm.SessionOwner, fsm.Place) bool) {
		for c := range all {
			l.writer.awaitDevice(ctx, c.owner)
			if l.writer.o.Connected(c.owner.Key, c.at) && !yield(c.owner, c.at) {
				return
			}
		}
	}
}

// repeatCopies finishes the copies whose outcome a restore has erased, because no CONNECT will.
func (l *Ledger) repeatCopies(ctx context.Context, connections iter.Seq2[fsm.SessionOwner, fsm.Place]) {
	for owner, at := range connections {
		l.writer.awaitDevice(ctx, owner) // for its corrected place
		l.copier.noteConnect(owner, at)
	}
}

// baseline is the state of the tables for which the places are right.
type baseline struct {
	Index       uint64                 `cbor:"1,keyasint"`
	NotCarrying map[fsm.ClusterID]bool `cbor:"2,keyasint"`
}

func readBaseline(topo *fsm.Topology) baseline {
	b := baseline{topo.Index, map[fsm.ClusterID]bool{}}
	for _, c := range topo.Clusters {
		b.NotCarrying[c.ID] = !c.Spec.CarrySessions
	}
	return b
}

func beginsCarrying(before baseline, now *fsm.Topology) bool {
	return slices.ContainsFunc(now.Clusters, func(c *fsm.Cluster) bool {
		return c.Spec.CarrySessions && before.NotCarrying[c.ID]
	})
}

// correctPlaces switches each doubted session to the place of its connection.
func (l *Ledger) correctPlaces(ctx context.Context, connections iter.Seq2[fsm.SessionOwner, fsm.Place], why correction) {
	queued := 0
	for owner, at := range connections {
		s := l.tables.StoredSession(owner.Key, owner.Tenant)
		doubted := why.restored || why.notCarrying[s.At.Cluster]
		// A withheld session belongs to another login than the connected one.
		if s.At.Cluster == 0 || s.IsWithheld() || !doubted || l.tables.Topology().SharesSessions(s.At, at) {
			continue
		}
		l.writer.enqueue(fsm.SessionChange{Owner: owner, At: at, Connect: true, Clean: s.Clean}, nil)
		if queued++; queued%fsm.MaxBatch == 0 { // the queue is bounded
			l.writer.awaitDevice(ctx, owner)
		}
	}
}
