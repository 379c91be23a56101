package ledger

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

const (
	minRepairPause = 2 * time.Second
	repairShare    = 100 // a pause is this many times as long as the scan before it
)

// connection is a device with the broker that it is connected to.
type connection struct {
	owner fsm.SessionOwner
	at    fsm.Place
}

// RepairPlaces compares the connections of this gateway with the tables until ctx ends. If two scans in a row find a
// device at another broker than its session, its messages are going to the wrong place. Only a CONNECT can fetch those,
// because gateways keep no credentials. So RepairPlaces calls reconnect, which must leave a running carry alone.
func (l *Ledger) RepairPlaces(
	ctx context.Context, connections iter.Seq2[fsm.SessionOwner, fsm.Place], reconnect func(fsm.SessionOwner, fsm.Place),
) {
	var suspects map[connection]bool
	for pause := minRepairPause; sleep.For(ctx, pause); {
		began, earlier := time.Now(), suspects
		suspects = l.findMisplaced(connections)
		for c := range suspects {
			if !earlier[c] {
				continue
			}
			delete(suspects, c)
			if s := l.tables.StoredSession(c.owner.Key, c.owner.Tenant); s.Presumed { // it has no session there
				l.writer.enqueue(fsm.SessionChange{Owner: c.owner, At: c.at, From: s.At, Connect: true}, nil)
			} else {
				reconnect(c.owner, c.at)
			}
		}
		pause = max(minRepairPause, repairShare*time.Since(began))
	}
}

// findMisplaced returns the connections whose session the tables have at another broker, for no known reason.
func (l *Ledger) findMisplaced(connections iter.Seq2[fsm.SessionOwner, fsm.Place]) map[connection]bool {
	topo, found := l.tables.Topology(), map[connection]bool{}
	// Earlier levels do not record a refusal, and the tables stand still in the old process of an upgrade.
	if !topo.CarriesSessions() || topo.Features < fsm.Level7 || l.writer.readLink() != nil {
		return nil
	}
	for owner, at := range connections {
		s := l.tables.StoredSession(owner.Key, owner.Tenant)
		if s.At.Cluster == 0 || topo.SharesSessions(s.At, at) || s.IsWithheld() || l.writer.hasNotes(owner.Key) {
			continue
		}
		if slices.Contains(l.tables.SessionSources(owner.Key, owner.Tenant, at), s.At) {
			found[connection{owner, at}] = true
		}
	}
	return found
}
