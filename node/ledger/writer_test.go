package ledger

import (
	"fmt"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

func TestCloseWritesQueuedNotes(t *testing.T) {
	simulate(t, func(w *world) {
		w.Note(connectAt(east), nil)
		if w.Close(); w.settle().At != east {
			w.t.Error("the last note is lost")
		}
	})
}

// The UNSUBSCRIBE does not fit into the batch of its SUBSCRIBE, and that batch fails at first.
func TestFailedBatchKeepsItsTurn(t *testing.T) {
	simulate(t, func(w *world) {
		var others fsm.Bind
		for i := range fsm.MaxBatch {
			key := fsm.DeviceKey(fmt.Sprint(i))
			others.Bindings = append(others.Bindings, fsm.Binding{Key: key, Cluster: west.Cluster, Node: west.Node})
		}
		w.Write(&others)
		w.Refuse(fsm.ErrNoLeader)
		w.beginSession(pump, fsm.Subscription{Filter: "a"})
		for _, b := range others.Bindings {
			w.Note(fsm.SessionChange{Owner: fsm.SessionOwner{Key: b.Key}, At: east, Connect: true}, nil)
		}
		w.Note(fsm.SessionChange{Owner: pump, At: west, Unsubscribe: []string{"a"}}, nil)
		time.Sleep(retryPause / 2)
		w.Refuse(nil)
		w.settle()
		if list, complete := w.Subscriptions(pump); len(list) > 0 || !complete {
			w.t.Errorf("%v, complete %v", list, complete)
		}
	})
}

func TestSubscribeOfAnOldConnectionDoesNotCount(t *testing.T) {
	simulate(t, func(w *world) {
		w.Note(fsm.SessionChange{Owner: pump, At: east, Connect: true, Reset: true}, nil)
		w.Note(fsm.SessionChange{Owner: pump, At: west, Subscribe: []fsm.Subscription{{Filter: "a"}}}, nil)
		w.settle()
		if list, _ := w.Subscriptions(pump); len(list) > 0 {
			w.t.Errorf("noted at the new place: %v", list)
		}
	})
}

func TestNotesOutlastALateBinding(t *testing.T) {
	simulate(t, func(w *world) {
		newcomer := fsm.SessionOwner{Key: "new"}
		w.recording.Store(true)
		w.beginSession(newcomer, fsm.Subscription{Filter: "a"})
		w.settle()
		w.Bind(newcomer.Key, "west", "n")
		w.recording.Store(false)
		w.settle()
		if list, complete := w.Subscriptions(newcomer); len(list) != 1 || !complete {
			w.t.Errorf("%v, complete %v", list, complete)
		}
	})
}

// The device gave up a connection at east, whose switch overtook the arrival of its next one at west.
func TestSubscriptionOfAnOvertakenConnectionIsNotForgotten(t *testing.T) {
	known := []fsm.Subscription{{Filter: prefix + "commands"}}
	for filter, wantComplete := range map[string]bool{known[0].Filter: true, prefix + "config": false} {
		simulate(t, func(w *world) {
			w.Write(&fsm.RaiseFeatures{Level: fsm.LatestFeatures})
			w.Note(fsm.SessionChange{Owner: pump, At: east, From: west, Connect: true, Reset: true, Subscribe: known}, nil)
			w.Note(fsm.SessionChange{Owner: pump, At: west, From: west, Connect: true}, nil)
			w.Note(fsm.SessionChange{Owner: pump, At: west, Subscribe: []fsm.Subscription{{Filter: filter}}}, nil)
			s := w.settle()
			if list, complete := w.Subscriptions(pump); s.At != east || complete != wantComplete {
				w.t.Errorf("after a SUBSCRIBE to %s, the session at %v has %v; complete: %t", filter, s.At, list, complete)
			}
		})
	}
}
