package ledger

import (
	"context"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// repair runs the repair for a minute with the device connected at a place, and returns how often it had to reconnect.
func (w *world) repair(at fsm.Place) (reconnects int) {
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
	defer cancel()
	w.RepairPlaces(ctx,
		func(yield func(fsm.SessionOwner, fsm.Place) bool) { _ = reconnects > 0 || yield(pump, at) },
		func(fsm.SessionOwner, fsm.Place) { reconnects++ })
	return reconnects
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
