package connlog

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"
)

// TestSinceLimitsCounts compares the count for every possible Since with the real times.
func TestSinceLimitsCounts(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for name, tc := range map[string]struct {
		times     int
		pause     func(i int) time.Duration
		tolerance float64
	}{
		"few":  {maxMarks + 2, func(int) time.Duration { return time.Duration(1+random.IntN(5000)) * time.Second }, 0},
		"loop": {1000, func(int) time.Duration { return time.Duration(2000+random.IntN(1000)) * time.Millisecond }, 0.1},
		"bursts": {1000, func(i int) time.Duration {
			if i%250 == 0 {
				return time.Hour
			}
			return time.Second
		}, 0},
	} {
		l, now := New(1<<20), time.Unix(1e9, 0)
		var times []time.Time
		for i := range tc.times {
			now = now.Add(tc.pause(i))
			times = append(times, now)
			l.Add(Entry{Event: Refused, Key: "a", First: now, Last: now})
		}
		for i, at := range times {
			since, want := at.Add(-900*time.Millisecond), float64(len(times)-i)
			got, _ := l.List(Filter{Since: since}, 1)
			if math.Abs(float64(got[0].Count)-want) > tc.tolerance*want || got[0].First.Before(since) {
				t.Fatalf("%s: %d times from %s, want %v from %s", name, got[0].Count, got[0].First, want, at)
			}
		}
	}
}
