package ledger

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// repair runs the repair for a minute with the device connected at a place, and returns how often it had to reconnect.
func (w *world) repair(at fsm.Place) int32 {
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
	defer cancel()
	var count atomic.Int32
	w.RepairPlaces(ctx, Repair{
		Connections: func(yield func(fsm.SessionOwner, fsm.Place) bool) { _ = count.Load() > 0 || yield(pump, at) },
		Reconnect:   func(fsm.SessionOwner, fsm.Place) { count.Add(1) },
		Answers:     func(context.Context, fsm.Place) bool { return !w.cutOff.Load() },
	})
	return count.Load()
}

func TestStalledGatewayTakesNoSessionBack(t *testing.T) {
	simulate(t, func(w *world) {
		w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
		w.Write(&fsm.NoteSessions{Changes: []fsm.SessionChange{{Owner: pump, At: east, Connect: true, Reset: true}}})
		w.AddCluster("north", 1, tables.Up("n", "north:1883"))
		stale := fsm.SessionChange{Owner: pump, At: fsm.Place{Cluster: 3, Node: 3}, From: west, Connect: true}
		if w.Note(stale, nil); w.settle().At != east {
			w.t.Error("a note from outdated tables has taken the session")
		}
		stale.From = east
		if w.Note(stale, nil); w.settle().At != stale.At {
			w.t.Error("a note from current tables has not")
		}
	})
}

func TestConnectionWinsOverTheTables(t *testing.T) {
	simulate(t, func(w *world) {
		w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
		if w.repair(east) != 0 || w.settle().At != east {
			w.t.Error("a session that was only presumed at west has not followed the connection")
		}
		if w.repair(east) != 0 {
			w.t.Error("a device at the right broker must reconnect")
		}
		if w.repair(west) != 1 || w.settle().At != east {
			w.t.Error("a device at the wrong broker does not get to fetch its session")
		}
		w.Note(fsm.SessionChange{Owner: pump, At: west, From: east, Left: east, Outcome: fsm.CarryRefused}, nil)
		if w.repair(west) != 0 {
			w.t.Error("a refused login must reconnect")
		}
	})
}

func TestRepairWaitsForUnwrittenNotes(t *testing.T) {
	simulate(t, func(w *world) {
		w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
		w.Note(connectAt(east), nil)
		w.settle()
		w.Refuse(fsm.ErrNoLeader)
		if w.Note(connectAt(west), nil); w.repair(west) != 0 {
			w.t.Error("a device must reconnect because there is no leader")
		}
	})
}

func TestQueueIsFetchedWhenItsObstacleIsGone(t *testing.T) {
	for outcome, want := range map[fsm.CarryOutcome]int32{fsm.CarryUnreachable: 1, fsm.CarryUnconfirmed: 1, fsm.CarryNotEmpty: 0} {
		simulate(t, func(w *world) {
			w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
			w.Note(fsm.SessionChange{Owner: pump, At: east, Connect: true, Left: west, Outcome: outcome}, nil)
			if w.cutOff.Store(true); w.repair(east) != 0 {
				w.t.Errorf("%s: the device reconnects in vain", outcome)
			}
			if w.cutOff.Store(false); w.repair(east) != want {
				w.t.Errorf("%s: not %d reconnects", outcome, want)
			}
		})
	}
}

func TestRepairKeepsWhatTheDeviceDeleted(t *testing.T) {
	simulate(t, func(w *world) {
		w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
		w.publish(values{"state": "1"})
		w.arrive(east)
		w.settle()
		w.arrive(west) // through another gateway, and the device has given that up
		w.settle()
		w.store(east, values{"state": ""})
		w.repair(east)
		w.arrive(east)
		w.wantRetained(fsm.RetainedCopied, values{})
	})
}
