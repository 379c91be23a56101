package traffic

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// TestRankAgainstSorting lets sessions begin, end and arrive from another process during the window.
func TestRankAgainstSorting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for seed := range uint64(200) {
			rng, start := rand.New(rand.NewPCG(seed, 0)), time.Now()
			q := Query{By: Direction(rng.IntN(3)), Window: time.Second, Limit: 1 + rng.IntN(60)}
			q.Place = session.Place{Cluster: fsm.ClusterID(rng.IntN(2)), Node: fsm.NodeID(rng.IntN(2))}
			weigh := func(r Reading) uint64 { return [...]uint64{r.FromDevice + r.ToDevice, r.FromDevice, r.ToDevice}[q.By] }
			var before, after []Reading
			want := Ranking{Elapsed: time.Second}
			for i := range rng.Uint64N(400) {
				at := session.Place{Cluster: fsm.ClusterID(1 + rng.IntN(2)), Node: fsm.NodeID(1 + rng.IntN(2))}
				old := Reading{i/50<<42 + i + 1, at, start.Add(-time.Hour), rng.Uint64N(1 << 40), rng.Uint64N(300), [2]uint64{}}
				sent := Reading{old.ID, at, old.Since, rng.Uint64N(20), rng.Uint64N(3), [2]uint64{}}
				switch rng.IntN(6) {
				case 0: // ends
					before = append(before, old)
					continue
				case 1: // begins
					sent.Since = start.Add(time.Millisecond)
					after = append(after, sent)
				case 2: // arrives with its counters
					after, sent = append(after, old), Reading{}
				default:
					before = append(before, old)
					after = append(after, Reading{old.ID, at, old.Since, old.FromDevice + sent.FromDevice, old.ToDevice + sent.ToDevice, [2]uint64{}})
				}
				if q.Place.Cluster == 1 && at.Cluster == 2 || q.Place.Node == 1 && at.Node == 2 {
					continue
				}
				want.Sessions++
				if want.Bytes += weigh(sent); weigh(sent) > 0 {
					want.Top = append(want.Top, sent)
				}
			}
			slices.SortStableFunc(want.Top, func(a, b Reading) int { return cmp.Compare(weigh(b), weigh(a)) })
			want.Top = want.Top[:min(len(want.Top), q.Limit)]
			got, err := NewMeter(func(yield func(Reading) bool) {
				slices.Values(before)(yield)
				before = after
			}).Rank(t.Context(), q)
			if err != nil || !slices.Equal(got.Top, want.Top) ||
				got.Sessions != want.Sessions || got.Bytes != want.Bytes || got.Elapsed != want.Elapsed {
				t.Fatalf("seed %d: %v\n got %v\nwant %v", seed, err, got, want)
			}
		}
	})
}

// TestMemoryOfMeasurement has sessions with about a megabyte in each direction, each busier than the one before.
func TestMemoryOfMeasurement(t *testing.T) {
	const sessions = 100_000
	m := NewMeter(func(yield func(Reading) bool) {
		for id := uint64(1); id <= sessions && yield(Reading{ID: id, FromDevice: 1e6 + id, ToDevice: 1e6}); id++ {
		}
	})
	if size := len(m.readBaseline(&Query{}).packed); size > 8*sessions {
		t.Errorf("the baseline has %d bytes", size)
	}
	got, err := m.Rank(t.Context(), Query{Limit: 10})
	if err != nil || got.Top[0].ID != sessions || cap(got.Top) > 40 {
		t.Errorf("%+v with room for %d, %v", got, cap(got.Top), err)
	}
}

func TestMeasurementsWaitForSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := NewMeter(slices.Values([]Reading{}))
		running, stop := context.WithCancel(t.Context())
		for range maxMeasurements {
			go m.Rank(running, Query{Window: time.Hour, Limit: 1})
		}
		synctest.Wait()
		rank := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err := m.Rank(ctx, Query{Window: time.Second, Limit: 1})
			return err
		}
		if err := rank(); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("one measurement too many: %v", err)
		}
		stop()
		if err := rank(); err != nil {
			t.Errorf("after the others were cancelled: %v", err)
		}
	})
}
