package ledger

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// isHeld reports whether a publish for the pump has to wait. It gives up long before a hold ends by itself.
func (w *world) isHeld(retain bool) bool {
	ctx, cancel := context.WithTimeout(w.t.Context(), holdLease/10)
	defer cancel()
	_, done, err := w.fence.BeginPublish(ctx, pump.Key, retain)
	if err == nil {
		done()
	}
	return err != nil
}

// The old broker stores the value either while the copy waits for it, or after the copy has stopped waiting.
func TestCopyWaitsForRetainedPublishesInFlight(t *testing.T) {
	for _, delay := range []time.Duration{holdWait / 2, 2 * holdWait} {
		simulate(t, func(w *world) {
			w.publish(values{"config": "1"})
			at, done, _ := w.fence.BeginPublish(w.t.Context(), pump.Key, true)
			time.AfterFunc(delay, func() {
				w.store(at, values{"config": "2"})
				done()
			})
			w.arrive(east)
			w.wantRetained(fsm.RetainedCopied, values{"config": "2"})
		})
	}
}

func TestCopyHoldsOnlyRetainedMessagesAndOnlyUntilTheSwitch(t *testing.T) {
	simulate(t, func(w *world) {
		w.Prepare(w.t.Context(), pump, east)
		if retained, other := w.isHeld(true), w.isHeld(false); !retained || other {
			w.t.Errorf("before the switch: retained messages wait %v, others %v", retained, other)
		}
		if err := w.Switch(w.t.Context(), connectAt(east)); err != nil || w.isHeld(true) {
			w.t.Errorf("retained messages wait after the switch (%v)", err)
		}
	})
}

func TestHeldPublishOutlastsASecondCopy(t *testing.T) {
	simulate(t, func(w *world) {
		w.fence.applyOrder(order{Key: pump.Key, Hold: 1})
		held := make(chan bool)
		go func() { held <- w.isHeld(true) }()
		synctest.Wait()
		w.fence.applyOrder(order{Key: pump.Key, Hold: 2})
		w.fence.applyOrder(order{Key: pump.Key, Hold: 2, Release: true})
		if <-held {
			w.t.Error("the publish still waits for the first copy")
		}
	})
}

func TestCleanSessionAttractsOnlyRetainedMessages(t *testing.T) {
	simulate(t, func(w *world) {
		w.Note(fsm.SessionChange{Owner: pump, At: west, Connect: true, Clean: true}, nil)
		w.settle()
		for retain, want := range map[bool]fsm.Place{true: west, false: {}} {
			if at, _, err := w.fence.BeginPublish(w.t.Context(), pump.Key, retain); at != want || err != nil {
				w.t.Errorf("retain %v: the place is %v (%v), want %v", retain, at, err, want)
			}
		}
	})
}

func TestSwitchWaitsForLaggingTables(t *testing.T) {
	simulate(t, func(w *world) {
		lagging := newWorld(w.t)
		defer lagging.Close()
		w.fence = lagging.fence
		if err := w.Switch(w.t.Context(), connectAt(east)); !errors.Is(err, errUnconfirmed) {
			w.t.Fatalf("while a gateway still publishes to the old place: %v", err)
		}
		time.AfterFunc(callWait/2, func() { lagging.Note(connectAt(east), nil) })
		if err := w.Switch(w.t.Context(), connectAt(east)); err != nil {
			w.t.Fatalf("after it has caught up: %v", err)
		}
	})
}

func TestBusyDeviceFailsOnlyItsOwnSwitch(t *testing.T) {
	simulate(t, func(w *world) {
		w.Bind("meter", "west", "n")
		_, done, _ := w.fence.BeginPublish(w.t.Context(), pump.Key, false)
		defer done()
		meter, result := connectAt(east), make(chan error)
		meter.Owner = fsm.SessionOwner{Key: "meter"}
		go func() { result <- w.Switch(w.t.Context(), meter) }()
		busy := w.Switch(w.t.Context(), connectAt(east))
		if idle := <-result; !errors.Is(busy, errUnconfirmed) || idle != nil || w.calls.Load() != 1 {
			w.t.Errorf("the busy device: %v; the idle one: %v; %d calls", busy, idle, w.calls.Load())
		}
	})
}

func TestSwitchWaitsForAKeptGroupMessage(t *testing.T) {
	simulate(t, func(w *world) {
		for kept, want := range map[fsm.Place]error{west: fsm.ErrMessagesKept, east: nil} {
			w.fence.WatchGroups(func(at fsm.Place) bool { return at == kept })
			if err := w.Switch(w.t.Context(), connectAt(east)); !errors.Is(err, want) {
				w.t.Errorf("with a message for %v: %v", kept, err)
			}
		}
	})
}

func TestSwitchWaitsForASharedTopicThatNobodyCarries(t *testing.T) {
	simulate(t, func(w *world) {
		w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
		w.Write(&fsm.PutSharedTopic{Filter: "rooms/#"})
		w.fence.WatchGroups(func(fsm.Place) bool { return false })
		id := w.tables.Topology().SharedTopics[0].ID
		for i, want := range []error{fsm.ErrMessagesKept, nil} {
			carried := id + 1 - uint64(i)
			w.fence.WatchShares(func(context.Context, []fsm.DeviceKey) ([]uint64, bool) { return []uint64{carried}, true })
			if err := w.Switch(w.t.Context(), connectAt(east)); !errors.Is(err, want) {
				w.t.Errorf("topic %d is shared and %d is carried: %v", id, carried, err)
			}
			time.Sleep(time.Second)
			owner := connectAt(east).Owner
			if left := w.tables.StoredSession(owner.Key, owner.Tenant).Left; left[0].Crossed != (want == nil) {
				w.t.Errorf("after %v the former places are %+v", want, left)
			}
		}
	})
}

// The tick of a frozen process is overdue, and so is that of one which waits for the leader afterwards.
func TestPublishesWaitForTheTablesAfterAFreeze(t *testing.T) {
	simulate(t, func(w *world) {
		if w.isHeld(false) {
			w.t.Fatal("a publish waits although nobody watches for stalls")
		}
		w.fence.stalls.noteTick(time.Now().Add(-4 * time.Second))
		place := make(chan fsm.Place)
		go func() {
			at, done, _ := w.fence.BeginPublish(w.t.Context(), pump.Key, false)
			done()
			place <- at
		}()
		synctest.Wait()
		if err := w.Switch(w.t.Context(), connectAt(east)); err != nil {
			w.t.Fatal(err)
		}
		w.fence.stalls.noteTick(time.Now())
		if at := <-place; at != east {
			w.t.Errorf("the message went to %v, which the device has left", at)
		}
	})
}

func TestRunningProcessHoldsNoPublish(t *testing.T) {
	simulate(t, func(w *world) {
		ctx, cancel := context.WithCancel(w.t.Context())
		defer cancel()
		go w.fence.WatchStalls(ctx, func(context.Context) (uint64, error) {
			w.t.Error("the leader was asked without a stall")
			return 0, nil
		})
		for range 20 {
			time.Sleep(stallLimit / 3)
			over, end := context.WithCancel(ctx)
			if end(); !w.fence.stalls.await(over) {
				w.t.Fatal("a publish waits")
			}
		}
	})
}
