package ledger

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/transit/transittest"
)

// simulateUpgrade has two worlds with equal tables. Those of the old one stand still.
func simulateUpgrade(t *testing.T, test func(old, next *world, pair *transittest.Pair)) {
	simulate(t, func(old *world) {
		next := newWorld(old.t)
		defer next.Close()
		old.Refuse(fsm.ErrNoLeader)
		old.beginSession(pump, fsm.Subscription{Filter: "a"})
		time.Sleep(time.Second)
		pair := transittest.Start(old.t, old.Ledger, next.Ledger, old.fence, next.fence)
		next.PullNotes()
		test(old, next, pair)
	})
}

func (w *world) wantFilters(want ...fsm.Subscription) {
	w.t.Helper()
	w.settle()
	if list, complete := w.Subscriptions(pump); !complete || !slices.Equal(list, want) {
		w.t.Errorf("subscriptions %v, complete %v", list, complete)
	}
}

func TestNotesOfBothProcessesKeepTheirOrder(t *testing.T) {
	simulateUpgrade(t, func(old, next *world, pair *transittest.Pair) {
		old.Note(fsm.SessionChange{Owner: pump, At: west, Subscribe: []fsm.Subscription{{Filter: "b"}}}, nil)
		next.Note(fsm.SessionChange{Owner: pump, At: west, Unsubscribe: []string{"b"}}, nil)
		pair.Finish()
		next.wantFilters(fsm.Subscription{Filter: "a"})
	})
}

func TestNotesOutliveTheSuccessor(t *testing.T) {
	simulateUpgrade(t, func(old, next *world, pair *transittest.Pair) {
		next.Refuse(fsm.ErrNoLeader)
		time.Sleep(time.Second)
		pair.KillSuccessor()
		old.Refuse(nil)
		old.wantFilters(fsm.Subscription{Filter: "a"})
	})
}

func TestFenceCoversBothProcesses(t *testing.T) {
	simulateUpgrade(t, func(old, next *world, pair *transittest.Pair) {
		t, ctx := old.t, old.t.Context()
		_, done, _ := old.fence.BeginPublish(ctx, pump.Key, false)
		if next.Switch(ctx, connectAt(east)) == nil {
			t.Error("confirmed while the old process publishes")
		}
		done()
		if err := next.Switch(ctx, connectAt(east)); err != nil {
			t.Error(err)
		}
		pair.KillSuccessor()
		if at, _, err := old.fence.BeginPublish(ctx, pump.Key, false); !errors.Is(err, fsm.ErrPlaceUncertain) {
			t.Errorf("published at %v with outdated tables", at)
		}
		for old.Refuse(nil); old.Index() < next.Index(); {
			old.Write(&fsm.NoteSessions{Changes: []fsm.SessionChange{connectAt(east)}})
		}
		if _, _, err := old.fence.BeginPublish(ctx, pump.Key, false); err != nil {
			t.Errorf("after catching up: %v", err)
		}
	})
}

func TestCarryFinishesInTheOldProcess(t *testing.T) {
	simulateUpgrade(t, func(old, next *world, pair *transittest.Pair) {
		next.stored = old.stored
		old.store(west, values{"state": "open"})
		old.arrive(east)
		pair.Finish()
		old.Close()
		next.wantRetained(fsm.RetainedCopied, values{"state": "open"})
	})
}

func TestOldProcessFollowsThePlacesOfItsCarries(t *testing.T) {
	simulateUpgrade(t, func(old, next *world, pair *transittest.Pair) {
		defer pair.Finish()
		if old.arrive(east); old.LocateSession(pump) != east {
			old.t.Error("it does not see its own switch")
		}
		next.arrive(west)
		if old.settle(); old.LocateSession(pump) != west {
			old.t.Error("it does not see a later switch")
		}
	})
}

func TestSuccessorRepeatsUnfinishedCopies(t *testing.T) {
	simulateUpgrade(t, func(old, next *world, pair *transittest.Pair) {
		next.store(west, values{"state": "open"})
		if err := old.Switch(old.t.Context(), connectAt(east)); err != nil {
			old.t.Error(err)
		}
		pair.KillOld()
		go next.FollowRestores(old.t.Context(), func(yield func(fsm.SessionOwner, fsm.Place) bool) { yield(pump, east) })
		next.wantRetained(fsm.RetainedCopied, values{"state": "open"})
	})
}
