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
func (l *Ledger) FollowRestores(ctx context.Context, connections iter.Seq2[fsm.SessionOwner, fsm.Place]) {
	for seen := l.tables.Topology(); ; {
		topo, err := l.tables.WaitTopology(ctx, seen)
		if err != nil || l.tables.WaitIndex(ctx, topo.Index) != nil {
			return
		}
		if topo.CarriesSessions() && (beginsCarrying(seen, topo) || l.tables.RestoredAfter(seen.Index)) {
			l.correctPlaces(ctx, connections)
		}
		seen = topo
	}
}

func beginsCarrying(before, now *fsm.Topology) bool {
	return slices.ContainsFunc(now.Clusters, func(c *fsm.Cluster) bool {
		old := before.ClusterByID(c.ID)
		return c.Spec.CarrySessions && old != nil && !old.Spec.CarrySessions
	})
}

func (l *Ledger) correctPlaces(ctx context.Context, connections iter.Seq2[fsm.SessionOwner, fsm.Place]) {
	queued := 0
	for owner, at := range connections {
		s := l.tables.StoredSession(owner.Key, owner.Tenant)
		if s.At.Cluster == 0 || l.tables.Topology().SharesSessions(s.At, at) {
			continue
		}
		l.writer.enqueue(fsm.SessionChange{Owner: owner, At: at, Connect: true, Clean: s.Clean}, nil)
		if queued++; queued%fsm.MaxBatch == 0 { // the queue is bounded
			l.writer.awaitDevice(ctx, owner)
		}
	}
}
