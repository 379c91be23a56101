package moves

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// playTracked is play at the feature level at which records follow a revert.
func playTracked(t *testing.T, n int, test func(w *world)) {
	play(t, n, func(w *world) {
		w.Write(&fsm.RaiseFeatures{Level: fsm.FeaturesFourth})
		test(w)
	})
}

func (w *world) refuseAll(reason string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.refuse = func(fsm.DeviceKey) (string, string) { return reason, reason }
}

func (w *world) countStranded() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.offline)
}

// TestRefusingTargetStrandsFew holds for each kind of move, also after a resume that comes too early.
func TestRefusingTargetStrandsFew(t *testing.T) {
	for _, spec := range []client.MoveSpec{westToEast(20_000), {Kind: "rebalance", From: "west", Rate: 20_000}} {
		playTracked(t, 3000, func(w *world) {
			w.refuseAll("node_refused")
			id := w.start(spec)
			checkStop := func(claimed func(client.MoveProgress) int) {
				t.Helper()
				for range 2 {
					p := reportProgress(w.until(id, in(fsm.MoveStopped)))
					if n := w.countStranded(); n != 20 || p.Missing != n || claimed(p) != 0 {
						t.Errorf("%+v: %d stranded, %+v", spec, n, p)
					}
					w.Write(&fsm.ChangeMove{Move: id, Action: fsm.MoveResume})
				}
				w.refuseAll("")
			}
			checkStop(func(p client.MoveProgress) int { return p.Moved })
			w.until(id, in(fsm.MoveDone))
			w.refuseAll("node_refused")
			w.Write(&fsm.ChangeMove{Move: id, Action: fsm.MoveRevert})
			checkStop(func(p client.MoveProgress) int { return p.Reverted })
			p := reportProgress(w.until(id, in(fsm.MoveReverted)))
			if p.Reverted != p.Total || p.Moved != p.Total || p.Missing != 0 || w.countStranded() != 0 {
				t.Errorf("%+v: %+v", spec, p)
			}
			w.closedAtMost(2)
		})
	}
}

func TestFewRefusedDevicesStopTheMove(t *testing.T) {
	playTracked(t, 30, func(w *world) {
		w.refuseAll("node_refused")
		id := w.start(westToEast(100))
		w.until(id, in(fsm.MoveStopped))
		w.Write(&fsm.ChangeMove{Move: id, Action: fsm.MoveRevert})
		if p := reportProgress(w.until(id, in(fsm.MoveReverted))); p.Moved != 0 || p.Reverted != 3 {
			t.Errorf("%+v", p)
		}
	})
}

func TestTargetBreaksHalfway(t *testing.T) {
	playTracked(t, 20_000, func(w *world) {
		id := w.start(westToEast(500))
		time.Sleep(25 * time.Second)
		w.refuseAll("node_refused")
		w.until(id, in(fsm.MoveStopped))
		time.Sleep(time.Minute) // it goes on counting
		if n, p := w.countStranded(), reportProgress(w.Move(id)); n > 50 || p.Missing != n {
			t.Errorf("%d stranded at 50 a second: %+v", n, p)
		}
	})
}

func TestSilentTargetGetsNobody(t *testing.T) {
	playTracked(t, 100, func(w *world) {
		w.moves.probe = func(_ context.Context, _ *fsm.Cluster, n fsm.Node) bool { return n.Name == "e2" }
		if p, err := w.moves.PlanMove(w.t.Context(), westToEast(100)); err != nil || p.NodesUp != 1 || p.Refusal != "" {
			t.Errorf("%+v, %v", p, err)
		}
		id := w.until(w.start(westToEast(100)), in(fsm.MoveDone)).ID
		back := client.MoveSpec{From: "east", To: "west"}
		if p, err := w.moves.PlanMove(w.t.Context(), back); err != nil || p.NodesUp != 0 || p.Refusal == "" {
			t.Errorf("%+v, %v", p, err)
		}
		if _, _, err := w.moves.StartMove(w.t.Context(), back, nil); fsm.CodeOf(err) != fsm.CodeConflict {
			t.Errorf("start: %v", err)
		}
		w.Write(&fsm.ChangeMove{Move: id, Action: fsm.MoveRevert})
		if m := w.until(id, in(fsm.MoveStopped)); m.Progress.Reverted != 0 || !strings.Contains(m.Reason, "west does not") {
			t.Errorf("%+v", m)
		}
	})
}

// TestDivertedIsNotMoved: a rule that nobody could foresee leads the only device back.
func TestDivertedIsNotMoved(t *testing.T) {
	playTracked(t, 1, func(w *world) {
		id := w.start(westToEast(100))
		w.until(id, func(m *fsm.Move) bool { return m.Progress.Live == 1 })
		back := fsm.Binding{Key: key(0), Cluster: w.Topology().Cluster("west").ID, Node: w.FindNode("west", "w1").ID}
		w.Write(&fsm.Bind{Bindings: []fsm.Binding{back}, ByRule: true})
		if p := reportProgress(w.until(id, in(fsm.MoveStopped))); p.Moved != 0 || p.Diverted != 1 {
			t.Errorf("%+v", p)
		}
	})
}

func TestRevertInAMixedFleetStrandsFew(t *testing.T) {
	play(t, 1000, func(w *world) {
		id := w.until(w.start(westToEast(1000)), in(fsm.MoveDone)).ID
		w.refuseAll("node_refused")
		w.Write(&fsm.ChangeMove{Move: id, Action: fsm.MoveRevert})
		if m := w.until(id, in(fsm.MoveStopped)); m.Tracked || w.countStranded() != 20 {
			t.Errorf("%d stranded: %+v", w.countStranded(), m)
		}
	})
}

// TestSlowStartIsMadeUpFor runs in simulated time: 100 connected devices a second, which take 2 s to arrive.
func TestSlowStartIsMadeUpFor(t *testing.T) {
	playTracked(t, 50_000, func(w *world) {
		w.mu.Lock()
		w.away = 2 * time.Second
		w.mu.Unlock()
		w.Write(&fsm.PutSettings{Closing: &fsm.ClosingChange{PerSecond: new(uint32(1000))}})
		id := w.start(westToEast(1000))
		time.Sleep(45 * time.Second)
		if p := w.Move(id).Progress; p.Moved < 44_800 {
			t.Errorf("%+v after 45 s", p)
		}
	})
}
