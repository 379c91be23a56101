package ledger

import (
	"context"
	"iter"
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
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
			l.correctPlaces(ctx, connections, func(c fsm.ClusterID) bool { return restored || seen.NotCarrying[c] })
		}
		if restored {
			l.repeatCopies(ctx, connections)
		}
		seen = readBaseline(topo)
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

// correctPlaces leaves sessions alone in the clusters that isDoubted rejects. Their devices may be in the middle of a
// carry, which switches only when the new broker has the subscriptions.
func (l *Ledger) correctPlaces(
	ctx context.Context, connections iter.Seq2[fsm.SessionOwner, fsm.Place], isDoubted func(fsm.ClusterID) bool,
) {
	queued := 0
	for owner, at := range connections {
		s := l.tables.StoredSession(owner.Key, owner.Tenant)
		// A withheld session belongs to another login than the connected one.
		if s.At.Cluster == 0 || s.IsWithheld() || !isDoubted(s.At.Cluster) || l.tables.Topology().SharesSessions(s.At, at) {
			continue
		}
		l.writer.enqueue(fsm.SessionChange{Owner: owner, At: at, Connect: true, Clean: s.Clean}, nil)
		if queued++; queued%fsm.MaxBatch == 0 { // the queue is bounded
			l.writer.awaitDevice(ctx, owner)
		}
	}
}
