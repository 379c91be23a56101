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

// Repair is what RepairPlaces needs of a gateway.
type Repair struct {
	Connections iter.Seq2[fsm.SessionOwner, fsm.Place]
	// Reconnect closes a connection, unless its session is being carried.
	Reconnect func(fsm.SessionOwner, fsm.Place)
	// Answers reports whether a broker serves devices.
	Answers func(context.Context, fsm.Place) bool
}

// obstacle is why messages of a connected device are at another broker. The zero obstacle is none: the tables just have
// its session there.
type obstacle struct {
	outcome fsm.CarryOutcome
	place   fsm.Place // with fsm.CarryUnreachable
}

// RepairPlaces compares the connections of this gateway with the tables until ctx ends. It acts if two scans in a row
// find that messages of a device are at another broker, and could be fetched. Only a CONNECT can do that once a carry
// has ended, because gateways keep no credentials.
func (l *Ledger) RepairPlaces(ctx context.Context, r Repair) {
	var suspects map[connection]obstacle
	for pause := minRepairPause; sleep.Round(ctx, pause); {
		began, earlier := time.Now(), suspects
		suspects = l.findSuspects(r.Connections)
		pause = max(minRepairPause, repairShare*time.Since(began))
		gone := map[obstacle]bool{{}: true}
		for c, o := range suspects {
			if before, again := earlier[c]; !again || before != o {
				continue
			}
			if _, asked := gone[o]; !asked {
				gone[o] = l.isObstacleGone(ctx, r, o, c.owner.Key)
			}
			if gone[o] {
				delete(suspects, c)
				l.repairConnection(r, c)
			}
		}
	}
}

// findSuspects returns the connections whose messages go to another broker for no known reason, or wait at one because
// of a fault that can pass.
func (l *Ledger) findSuspects(connections iter.Seq2[fsm.SessionOwner, fsm.Place]) map[connection]obstacle {
	topo, found := l.tables.Topology(), map[connection]obstacle{}
	// Earlier levels do not record a refusal, and the tables stand still in the old process of an upgrade.
	if !topo.CarriesSessions() || topo.Features < fsm.Level7 || l.writer.readLink() != nil {
		return nil
	}
	for owner, at := range connections {
		s := l.tables.StoredSession(owner.Key, owner.Tenant)
		from, o := s.At, obstacle{}
		if topo.SharesSessions(s.At, at) {
			from, o = findObstacle(s.Left)
		}
		if from.Cluster != 0 && !s.IsWithheld() && !l.writer.hasNotes(owner.Key) &&
			slices.Contains(l.tables.SessionSources(owner.Key, owner.Tenant, at), from) {
			found[connection{owner, at}] = o
		}
	}
	return found
}

func findObstacle(left []fsm.LeftPlace) (fsm.Place, obstacle) {
	for _, l := range left {
		if l.Outcome == fsm.CarryUnreachable {
			return l.Place, obstacle{l.Outcome, l.Place}
		}
		if l.Outcome == fsm.CarryUnconfirmed {
			return l.Place, obstacle{outcome: l.Outcome}
		}
	}
	return fsm.Place{}, obstacle{}
}

func (l *Ledger) isObstacleGone(ctx context.Context, r Repair, o obstacle, key fsm.DeviceKey) bool {
	if o.outcome == fsm.CarryUnreachable {
		return r.Answers(ctx, o.place)
	}
	return awaitResult(ctx, l.caller.tellAll(order{Key: key})) == nil
}

func (l *Ledger) repairConnection(r Repair, c connection) {
	switch s := l.tables.StoredSession(c.owner.Key, c.owner.Tenant); {
	case l.tables.Topology().SharesSessions(s.At, c.at):
		r.Reconnect(c.owner, c.at)
	case s.Presumed: // it has no session there
		l.writer.enqueue(fsm.SessionChange{Owner: c.owner, At: c.at, From: s.At, Connect: true}, nil)
	default: // the next copy must take the retained messages that the device has changed or deleted here
		unmerged := fsm.SessionChange{Owner: c.owner, At: s.At, From: s.At, Left: c.at, Retained: fsm.RetainedUnlisted}
		l.writer.enqueue(unmerged, func(error) { r.Reconnect(c.owner, c.at) })
	}
}
