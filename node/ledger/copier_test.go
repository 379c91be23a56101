package ledger

import (
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

const down = time.Hour

func TestRetainedFollowMoveAndRevert(t *testing.T) {
	simulate(t, func(w *world) {
		w.publish(values{"same": "1", "changed": "1", "deleted": "1"})
		w.store(east, values{"same": "foreign", "prepared": "1"})
		w.arrive(east)
		w.wantRetained(fsm.RetainedConflict, values{"same": "1", "changed": "1", "deleted": "1", "prepared": "1"})
		w.publish(values{"changed": "2", "deleted": ""})
		w.arrive(west)
		w.wantRetained(fsm.RetainedCopied, values{"same": "1", "changed": "2", "prepared": "1"})
	})
}

func TestCopyOutlastsARateLimit(t *testing.T) {
	simulate(t, func(w *world) {
		w.publish(values{"config": "2"})
		w.store(east, values{"config": "1"})
		w.dropsUntil = time.Now().Add(30 * time.Second)
		w.arrive(east)
		w.wantRetained(fsm.RetainedConflict, values{"config": "2"})
	})
}

func TestValuePublishedDuringTheCopyWins(t *testing.T) {
	for _, cutOff := range []bool{false, true} {
		for _, delay := range []time.Duration{prepareWait / 2, 2 * prepareWait} {
			simulate(t, func(w *world) {
				w.publish(values{"config": "1", "deleted": "1"})
				w.cutOff.Store(cutOff)
				w.slowDown(west, delay)
				time.AfterFunc(holdWait+time.Millisecond, func() { w.publish(values{"config": "2", "deleted": ""}) })
				w.arrive(east)
				w.wantRetained(fsm.RetainedCopied, values{"config": "2"})
			})
		}
	}
}

// leaveCopies returns the device to west with old values at east, updates them, and lets west fail.
func (w *world) leaveCopies() {
	w.publish(values{"config": "1", "status": "1"})
	w.arrive(east)
	w.settle()
	w.arrive(west)
	w.publish(values{"config": "2", "status": "2", "limit": "2"})
	w.slowDown(west, down)
	w.arrive(east)
	w.publish(values{"status": "3"})
	w.wantRetained(fsm.RetainedFailed, values{"config": "1", "status": "3"})
	w.slowDown(west, 0)
}

// The device either returns from its fallback, or connects there again.
func TestNewestValuesSurviveAFailedCopy(t *testing.T) {
	for _, next := range []fsm.Place{west, east} {
		simulate(t, func(w *world) {
			w.leaveCopies()
			w.arrive(next)
			w.wantRetained(fsm.RetainedCopied, values{"config": "2", "status": "3", "limit": "2"})
		})
	}
}

func TestValuesOfAnotherDeviceStay(t *testing.T) {
	simulate(t, func(w *world) {
		w.Assign("pump/2", "east")
		w.store(west, values{"2/config": "old"})
		w.store(east, values{"2/config": "new"})
		w.arrive(east)
		w.wantRetained(fsm.RetainedConflict, values{"2/config": "new"})
	})
}

func TestRetainedNeedAChannel(t *testing.T) {
	simulate(t, func(w *world) {
		w.publish(values{"config": "1"})
		w.EditSpec(func(s *fsm.ClusterSpec) { s.Channel.Kind = fsm.ChannelNone })
		w.arrive(east)
		w.wantRetained(fsm.RetainedNoChannel, values{})
	})
}

func TestHoldEndsWithoutItsGateway(t *testing.T) {
	simulate(t, func(w *world) {
		began := time.Now()
		w.fence.applyOrder(order{Key: pump.Key, Hold: 1})
		w.fence.applyOrder(order{Key: pump.Key, Hold: 2, Release: true})
		if w.publish(values{"config": "1"}); time.Since(began) != holdLease {
			w.t.Fatalf("the publish waited %v", time.Since(began))
		}
	})
}

func TestFailedCopyIsNotRepeatedAfterTheDeviceHasLeft(t *testing.T) {
	simulate(t, func(w *world) {
		w.publish(values{"config": "1"})
		w.slowDown(west, down)
		w.arrive(east)
		w.Write(&fsm.NoteSessions{Changes: []fsm.SessionChange{connectAt(west)}}) // through another gateway
		w.slowDown(west, 0)
		w.settle()
		w.mu.Lock()
		defer w.mu.Unlock()
		if len(w.stored[east]) > 0 {
			w.t.Errorf("the broker that the device has left got %v", w.stored[east])
		}
	})
}

func (w *world) wantHidden(at fsm.Place, topic, payload string, want bool) {
	w.t.Helper()
	if outdated, _ := w.FindOutdated(pump, at); outdated.Hides(prefix+topic, payload) != want {
		w.t.Fatalf("%s = %s is hidden: %v", topic, payload, !want)
	}
}

func TestOutdatedValuesAreHiddenUntilTheirBrokerIsBack(t *testing.T) {
	simulate(t, func(w *world) {
		w.publish(values{"config": "1", "deleted": "1"})
		w.arrive(east)
		w.publish(values{"config": "2", "deleted": ""})
		w.slowDown(east, down)
		w.arrive(west)
		w.wantHidden(west, "config", "1", true)
		w.settle()
		w.wantHidden(west, "config", "1", true)
		w.wantHidden(west, "config", "3", false)
		w.slowDown(east, 0) // and the device does not connect again
		w.wantRetained(fsm.RetainedCopied, values{"config": "2"})
		w.wantHidden(west, "config", "1", false)
	})
}

func TestLateCopyUndoesNoChange(t *testing.T) {
	simulate(t, func(w *world) {
		w.publish(values{"status": "online"})
		w.arrive(east)
		w.publish(values{"status": "offline", "deleted": "1", "kept": "1"})
		w.slowDown(east, down)
		w.arrive(west)
		w.settle()
		w.publish(values{"status": "online", "deleted": ""}) // neither makes a difference at west
		w.slowDown(east, 0)
		w.wantRetained(fsm.RetainedCopied, values{"status": "online", "kept": "1"})
	})
}

func TestRefusedLoginGetsNoValues(t *testing.T) {
	simulate(t, func(w *world) {
		w.publish(values{"secret": "1"})
		refused := connectAt(east)
		refused.Left, refused.Outcome = west, fsm.CarryRefused
		w.Note(refused, nil)
		for range 2 { // the switch of that connection, and a later one
			w.Note(connectAt(east), nil)
			w.settle()
		}
		w.mu.Lock()
		got := maps.Clone(w.stored[east])
		w.mu.Unlock()
		if len(got) > 0 {
			w.t.Fatalf("the login got %v", got)
		}
		w.Note(fsm.SessionChange{Owner: pump, Left: west, Outcome: fsm.CarryDone}, nil) // the device itself has come
		w.wantRetained(fsm.RetainedCopied, values{"secret": "1"})
	})
}

func TestValuePublishedBeforeALateSwitchFollows(t *testing.T) {
	simulate(t, func(w *world) {
		w.publish(values{"config": "1"})
		w.Prepare(w.t.Context(), pump, east)
		w.publish(values{"config": "2"}) // when the hold has run out
		w.settle()
		w.Note(connectAt(east), nil)
		w.wantRetained(fsm.RetainedCopied, values{"config": "2"})
	})
}

func TestDeviceWaitsForWritesThatAreUnderWay(t *testing.T) {
	simulate(t, func(w *world) {
		w.publish(values{"state": "1"})
		w.slowDown(east, prepareWait*2/3)
		w.Prepare(w.t.Context(), pump, east)
		if w.copier.findJob(pump).IsWriting() {
			w.t.Fatal("the device may publish while the copy still writes")
		}
	})
}

// giveUp is a connection that ends before the switch.
func (w *world) giveUp(at fsm.Place) fsm.StoredSession {
	ctx, cancel := context.WithCancel(w.t.Context())
	w.Prepare(ctx, pump, at)
	cancel()
	return w.settle()
}

func (w *world) wantStored(at fsm.Place, want values) {
	w.t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	if !maps.Equal(w.stored[at], want) {
		w.t.Fatalf("%v has %v, want %v", at, w.stored[at], want)
	}
}

func TestCopyWithoutASwitchLeavesAFormerPlace(t *testing.T) {
	simulate(t, func(w *world) {
		w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
		if s := w.giveUp(east); len(s.Left) > 0 {
			w.t.Fatalf("nothing was copied, but the session is %+v", s)
		}
		w.publish(values{"config": "1", "deleted": "1"})
		// Applications get no values from a former place whose copy is complete.
		if s := w.giveUp(east); s.At != west || len(s.Left) != 1 || s.Left[0].Place != east ||
			!s.Left[0].Retained.Complete() || s.Left[0].Outcome.Waiting() {
			w.t.Fatalf("the session is %+v", s)
		}
		w.publish(values{"config": "2", "deleted": ""})
		w.arrive(east)
		w.wantRetained(fsm.RetainedCopied, values{"config": "2"})
	})
}

func TestCopyEntersNoOlderQueueBeforeTheSwitch(t *testing.T) {
	simulate(t, func(w *world) {
		subscribed := connectAt(west)
		subscribed.Reset, subscribed.Subscribe = true, []fsm.Subscription{{Filter: prefix + "config", Options: 1}}
		w.Note(subscribed, nil)
		w.publish(values{"config": "1"})
		w.arrive(east) // and the session at west is not drained
		w.settle()
		w.publish(values{"config": "2", "state": "2"})
		w.giveUp(west)
		w.wantStored(west, values{"config": "1", "state": "2"})
		w.Prepare(w.t.Context(), pump, west)
		w.wantHidden(west, "config", "1", true)
		w.Note(connectAt(west), nil)
		time.Sleep(backlogPause / 2)
		w.wantStored(west, values{"config": "2", "state": "2"})
		w.wantRetained(fsm.RetainedCopied, values{"config": "2", "state": "2"})
	})
}

func TestValueOfAGatewayThatWasCutOffFollows(t *testing.T) {
	simulate(t, func(w *world) {
		w.publish(values{"config": "1"})
		w.cutOff.Store(true)
		w.arrive(east)
		time.Sleep(3 * gatewayWait)
		w.store(west, values{"config": "2"})
		w.cutOff.Store(false)
		w.wantRetained(fsm.RetainedCopied, values{"config": "2"})
	})
}

func TestDelayedValueIsSentIfItIsStillCurrent(t *testing.T) {
	for _, cutOff := range []bool{false, true} {
		simulate(t, func(w *world) {
			w.publish(values{"same": "1", "replaced": "1"})
			w.cutOff.Store(cutOff)
			w.arrive(east)
			w.store(west, values{"replaced": "2"})
			for _, topic := range []string{"same", "replaced"} {
				if w.DelayRetained(pump, east, prefix+topic, "1") != cutOff {
					w.t.Fatalf("a gateway is cut off: %v, %s is delayed: %v", cutOff, topic, !cutOff)
				}
			}
			w.mu.Lock()
			w.published = nil
			w.mu.Unlock()
			w.settle()
			w.mu.Lock()
			defer w.mu.Unlock()
			if want := []string{"replaced=2", "same=1"}; cutOff && !slices.Equal(w.published, want) {
				w.t.Fatalf("the device gets %q, want %q", w.published, want)
			}
		})
	}
}

// The other gateway confirms the hold, and then lags until its lease has ended.
func TestValueOfAGatewayThatMissedTheReleaseIsFetched(t *testing.T) {
	simulate(t, func(w *world) {
		w.publish(values{"config": "old"})
		w.Prepare(w.t.Context(), pump, east)
		w.cutOff.Store(true)
		w.Note(connectAt(east), nil)
		time.Sleep(holdLease + time.Second)
		w.store(west, values{"config": "new"})
		w.cutOff.Store(false)
		w.wantRetained(fsm.RetainedCopied, values{"config": "new"})
	})
}
