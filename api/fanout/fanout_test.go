package fanout

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// endlessJobs take up to a second each and return their number.
type endlessJobs struct {
	keys, bytes int
	read, run   atomic.Int64
}

func (e *endlessJobs) each(yield func(Job[int]) bool) {
	for i := 0; yield(Job[int]{Key: fmt.Sprint(i % e.keys), Bytes: e.bytes, Run: func() int {
		e.run.Add(1)
		time.Sleep(1 + rand.N(time.Second))
		return i
	}}); i++ {
		e.read.Add(1)
	}
}

func TestOrderAndBounds(t *testing.T) {
	for bytes, window := range map[int]int64{1: 16, 400: 4, 9999: 1} {
		synctest.Test(t, func(t *testing.T) {
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			jobs := &endlessJobs{keys: 5, bytes: bytes}
			results := Run(ctx, jobs.each, Limits{Jobs: 16, Bytes: 1600})
			synctest.Wait()
			if jobs.read.Load() != window || jobs.run.Load() != min(window, 5) {
				t.Errorf("jobs of %d bytes: %d read, %d run", bytes, jobs.read.Load(), jobs.run.Load())
			}
			time.Sleep(time.Hour)
			if n := jobs.read.Load(); n > window+int64(cap(results)) {
				t.Errorf("%d jobs were read while nobody took results", n)
			}
			var ofKey [5]int
			var all int64
			for i := range results {
				if ofKey[i%5] != i/5 {
					t.Errorf("job %d came after %d jobs of its key", i, ofKey[i%5])
				}
				ofKey[i%5]++
				if all++; all == 500 {
					stop()
				}
			}
			if all != jobs.run.Load() {
				t.Errorf("%d results of %d jobs", all, jobs.run.Load())
			}
		})
	}
}

func TestRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		time.AfterFunc(10*time.Second, stop)
		jobs := &endlessJobs{keys: 1000}
		for range Run(ctx, jobs.each, Limits{Jobs: 128, Bytes: 128, PerSecond: 50}) {
		}
		if n := jobs.run.Load(); n < 499 || n > 501 {
			t.Errorf("%d jobs in 10 s", n)
		}
	})
}
