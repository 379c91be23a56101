package sleep

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestRoundsEndOnFullSeconds(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct{ start, period, end time.Duration }{
		{0, 1000 * ms, 1000 * ms}, {3 * ms, 1000 * ms, 1000 * ms}, {999 * ms, 1000 * ms, 2000 * ms},
		{1300 * ms, 5000 * ms, 6000 * ms}, {810 * ms, 200 * ms, 1000 * ms},
	} {
		synctest.Test(t, func(t *testing.T) {
			midnight := time.Now()
			time.Sleep(c.start)
			if Round(t.Context(), c.period); time.Since(midnight) != c.end {
				t.Errorf("%+v: the round ends at %v", c, time.Since(midnight))
			}
		})
	}
}
