package series

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/node/transit/transittest"
)

// Each process counts one connect a second while it accepts, so every step has ten.
func TestHistoryIsSeamlessOverUpgrades(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const term = 35 * time.Second
		first := number(time.Now(), Short) + 1
		run := func(h *History) {
			began := time.Now()
			h.Run(t.Context(), func() Sample {
				return Sample{Counts: map[Key]float64{{Name: "connects"}: min(time.Since(began), term).Seconds()}}
			})
		}
		h := New()
		go run(h)
		time.Sleep(term)
		next := New()
		pair := transittest.Start(t, h, next)
		go run(next)
		time.Sleep(Short)
		pair.Finish()
		time.Sleep(term - Short + time.Millisecond)
		last := New()
		transittest.Start(t, next, last).Finish()
		go run(last)
		time.Sleep(term)
		_, rows := last.Read(Short, first, first+9, func(Key) bool { return true })
		if len(rows) != 1 || slices.ContainsFunc(rows[0].Values, func(v float32) bool { return !(v > 9.99 && v < 10.01) }) {
			t.Errorf("history: %v", rows)
		}
	})
}
