package ledger

import (
	"bytes"
	"io"
	"maps"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/fsm"
)

type backupSink struct {
	raft.DiscardSnapshotSink
	saved bytes.Buffer
}

func (s *backupSink) Write(b []byte) (int, error) { return s.saved.Write(b) }

func TestConnectedSessionOutlivesARestore(t *testing.T) {
	simulate(t, func(w *world) {
		must := func(err error) {
			if err != nil {
				w.t.Fatal(err)
			}
		}
		w.Write(&fsm.RaiseFeatures{Level: fsm.LatestFeatures})
		go w.FollowRestores(w.t.Context(), maps.All(map[fsm.SessionOwner]fsm.Place{pump: east}))
		w.settle()
		w.AddGateway(1)
		if w.settle().At != west {
			w.t.Fatal("a change that is no restore switched the session")
		}
		var backup backupSink
		snapshot, err := w.Snapshot()
		must(err)
		must(snapshot.Persist(&backup))
		w.arrive(east)
		w.settle()

		var rebased bytes.Buffer
		_, err = fsm.Rebase{Onto: w.Topology(), Index: w.Index() + 1, Author: &fsm.Author{}}.Copy(&backup.saved, &rebased)
		must(err)
		must(w.Restore(io.NopCloser(&rebased)))
		if s := w.settle(); s.At != east {
			w.t.Fatalf("messages go to %v, and the device is at %v", s.At, east)
		}
	})
}

// A restore can erase a switch together with the outcome of its copy. No CONNECT follows that would repeat the copy.
func TestCopyIsRepeatedAfterARestore(t *testing.T) {
	simulate(t, func(w *world) {
		w.Write(&fsm.RaiseFeatures{Level: fsm.LatestFeatures})
		go w.FollowRestores(w.t.Context(), maps.All(map[fsm.SessionOwner]fsm.Place{pump: east}))
		w.publish(values{"config": "old", "state": "on"})
		w.store(east, values{"config": "new"})
		w.settle()
		w.RestoreItself()
		s := w.settle()
		w.wantStored(east, values{"config": "new", "state": "on"})
		if s.At != east || !s.Left[0].Retained.Complete() {
			w.t.Fatalf("applications still get the values of the old broker: %+v", s)
		}
	})
}

func TestRestoreGivesNoSessionToARefusedLogin(t *testing.T) {
	simulate(t, func(w *world) {
		w.Write(&fsm.RaiseFeatures{Level: fsm.LatestFeatures})
		go w.FollowRestores(w.t.Context(), maps.All(map[fsm.SessionOwner]fsm.Place{pump: east}))
		w.Note(fsm.SessionChange{Owner: pump, From: west, Left: west, Outcome: fsm.CarryRefused}, nil)
		w.settle()
		w.RestoreItself()
		if s := w.settle(); s.At != west || !s.IsWithheld() {
			w.t.Fatalf("the session is %+v", s)
		}
	})
}

func TestSettingFindsADeviceThatIsAwayFromHome(t *testing.T) {
	simulate(t, func(w *world) {
		go w.FollowRestores(w.t.Context(), maps.All(map[fsm.SessionOwner]fsm.Place{pump: east}))
		home := *w.Topology().ClusterByID(west.Cluster)
		for _, on := range []bool{false, true} {
			home.Spec.CarrySessions = on
			w.Write(&fsm.PutCluster{Name: home.Name, Spec: home.Spec})
			w.settle()
		}
		if s := w.settle(); s.At != east {
			w.t.Fatalf("messages go to %v, and the device is at %v", s.At, east)
		}
	})
}

// The device may be in the middle of a carry, and its new broker may still lack the subscriptions.
func TestSettingOfAnotherClusterSwitchesNoSession(t *testing.T) {
	simulate(t, func(w *world) {
		go w.FollowRestores(w.t.Context(), maps.All(map[fsm.SessionOwner]fsm.Place{pump: east}))
		other := *w.Topology().ClusterByID(east.Cluster)
		for _, on := range []bool{false, true} {
			other.Spec.CarrySessions = on
			w.Write(&fsm.PutCluster{Name: other.Name, Spec: other.Spec})
			w.settle()
		}
		if s := w.settle(); s.At != west {
			w.t.Fatalf("messages go to %v, which has not got the session", s.At)
		}
	})
}

// The new broker lacks the subscriptions until the carry says otherwise, so it would drop messages.
func TestRestoreSwitchesNoSessionInTheMiddleOfItsCarry(t *testing.T) {
	for _, givesUp := range []bool{false, true} {
		simulate(t, func(w *world) {
			w.Write(&fsm.RaiseFeatures{Level: fsm.LatestFeatures})
			go w.FollowRestores(w.t.Context(), maps.All(map[fsm.SessionOwner]fsm.Place{pump: east}))
			w.settle()
			w.arriving.Store(true)
			w.RestoreItself()
			if s := w.settle(); s.At != west {
				w.t.Fatalf("messages go to %v, which has not got the session", s.At)
			}
			// The carry's own switch does nothing if the backup names a third place.
			w.gone.Store(givesUp)
			w.arriving.Store(false)
			if s := w.settle(); (s.At == west) != givesUp {
				w.t.Fatalf("messages go to %v; the device has given up: %t", s.At, givesUp)
			}
		})
	}
}
