package moves

import (
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

func TestEstimatesComeTrue(t *testing.T) {
	for name, closeRate := range map[string]uint32{"own rate": 1000, "closing rate": 5} {
		playTracked(t, 3000, func(w *world) {
			w.mu.Lock()
			w.away = 1200 * time.Millisecond
			w.mu.Unlock()
			w.Write(&fsm.PutSettings{Closing: &fsm.ClosingChange{PerSecond: &closeRate}})
			plan, err := w.moves.PlanMove(w.t.Context(), westToEast(1000))
			if err != nil {
				w.t.Fatal(err)
			}
			began, id := time.Now(), w.start(westToEast(1000))
			w.until(id, func(m *fsm.Move) bool { return m.Progress.Moved >= 1500 })
			half, remaining := time.Now(), w.moves.ListMoves()[0].Progress.Remaining
			w.until(id, in(fsm.MoveDone))
			for since, said := range map[time.Time]uint32{began: plan.Seconds, half: remaining} {
				if took := time.Since(since).Seconds(); float64(said) < took*0.6-1 || float64(said) > took*1.5+1 {
					w.t.Errorf("%s: estimated %d s, took %.1f s on the simulated clock", name, said, took)
				}
			}
		})
	}
}

func TestPaceIsMeasured(t *testing.T) {
	m := &fsm.Move{ID: 1, Last: 30_000}
	var batches []fsm.RecentBatch
	for second := range int64(31) {
		batches = append(batches,
			fsm.RecentBatch{Move: 1, Index: 1, Millis: 1000 * second, Keys: make([]fsm.DeviceKey, 7)},
			fsm.RecentBatch{Move: 2, Index: 1, Millis: 1000 * second, Keys: make([]fsm.DeviceKey, 3)})
	}
	if pace := measurePace(batches, m); pace != 7 {
		t.Errorf("pace %v, want 7", pace)
	}
	if m.Version = 2; measurePace(batches, m) != 0 {
		t.Error("batches from before a pause count")
	}
}

func TestLimitInFlightFollowsTheRate(t *testing.T) {
	for rate, want := range map[uint32]int{100: 2000, 5000: 25_000} {
		to := target{peak: 100_000}
		for range 30_000 {
			to.noteArrival(time.Time{}, rate)
		}
		if to.countRoom() != want {
			t.Errorf("at %d a second: room for %d, want %d", rate, to.countRoom(), want)
		}
	}
}
