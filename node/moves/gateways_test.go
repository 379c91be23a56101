package moves

import (
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

func (w *world) setSilent(silent, alive bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.silent, w.alive = silent, alive
}

// expectWaitForGateway checks that a move waits, says why, and changes no record.
func (w *world) expectWaitForGateway(id fsm.MoveID) {
	w.t.Helper()
	before := w.Move(id).Progress.Moved
	time.Sleep(5 * time.Minute)
	m := moveJSON(w.Move(id))
	if m.State != "waiting" || !strings.Contains(m.Reason, "gateway gw-b") || w.Move(id).Progress.Moved != before {
		w.t.Errorf("%+v", m)
	}
}

func TestMoveNamesTheGatewayItWaitsFor(t *testing.T) {
	play(t, 200, func(w *world) {
		w.setSilent(true, true)
		id := w.start(westToEast(100))
		w.expectWaitForGateway(id)
		w.setSilent(false, true)
		if m := moveJSON(w.until(id, in(fsm.MoveDone))); m.Progress.Arrived != 20 || m.Reason != "" {
			t.Errorf("%+v", m)
		}
		w.setSilent(true, true)
		w.Write(&fsm.ChangeMove{Move: id, Action: fsm.MoveRevert})
		w.expectWaitForGateway(id)
		w.setSilent(false, true)
		w.until(id, in(fsm.MoveReverted))
	})
}

func TestMoveCountsDevicesThatItCouldNotSee(t *testing.T) {
	play(t, 200, func(w *world) {
		w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
		w.setSilent(true, false)
		m := moveJSON(w.until(w.start(westToEast(100)), in(fsm.MoveDone)))
		if m.Progress.Unchecked != 200 || !strings.Contains(m.Reason, "did not answer") {
			t.Errorf("%+v", m)
		}
	})
}

func TestSilentGatewayDoesNotHideRefusals(t *testing.T) {
	play(t, 1000, func(w *world) {
		w.mu.Lock()
		w.refuse = func(fsm.DeviceKey) (string, string) { return "refused", "not authorized" }
		w.mu.Unlock()
		id := w.start(westToEast(100))
		moved := w.until(id, in(fsm.MoveStopped)).Progress.Moved
		w.setSilent(true, true)
		lost, _, err := w.moves.MissingDevices(t.Context(), uint64(id), 1)
		if err != nil || len(lost) != 1 || !strings.Contains(lost[0].Last, "gateway gw-b") {
			t.Errorf("%+v, %v", lost, err)
		}
		w.Write(&fsm.ChangeMove{Move: id, Action: fsm.MoveResume})
		w.expectWaitForGateway(id)
		w.setSilent(false, true)
		if m := w.until(id, in(fsm.MoveStopped)); m.Progress.Moved != moved {
			t.Errorf("more devices were stranded: %+v", m)
		}
	})
}

func TestMoveSaysThatClosingIsStopped(t *testing.T) {
	play(t, 100, func(w *world) {
		w.Write(&fsm.PutSettings{Closing: &fsm.ClosingChange{Stopped: new(true)}})
		w.start(westToEast(100))
		if m := w.moves.ListMoves()[0]; !strings.Contains(m.Reason, "--resume-closing") {
			t.Errorf("%+v", m)
		}
	})
}

func TestOnlyALongSilenceRepeatsTheSlowStart(t *testing.T) {
	for silence, repeats := range map[time.Duration]bool{5 * time.Second: false, 20 * time.Second: true} {
		play(t, 5000, func(w *world) {
			id := w.start(westToEast(1000))
			w.until(id, func(m *fsm.Move) bool { return m.Progress.Arrived > 150 })
			w.setSilent(true, true)
			time.Sleep(silence)
			before := w.Move(id).Progress.Live
			w.setSilent(false, true)
			w.until(id, func(m *fsm.Move) bool { return m.Progress.Live > before })
			time.Sleep(300 * time.Millisecond)
			if n := w.Move(id).Progress.Live - before; (n <= firstInFlight) != repeats {
				w.t.Errorf("after %s of silence, %d devices were disconnected before one arrived", silence, n)
			}
		})
	}
}
