package memory

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestBudgetFollowsTheLimits(t *testing.T) {
	for limits, want := range map[Limits][]int64{
		{Process: 512 << 20, Machine: 8 << 30}:     {32, 48, 80, 96},
		{Process: 512 << 20, Configured: 64 << 20}: {8, 12, 20, 24},
		{Machine: 512 << 20}:                       {32, 48, 80, 96},
		{Machine: 8 << 30}:                         {32, 768, 192, 1536},
		{Machine: 8 << 30, MaxPacket: 256 << 20}:   {32, 768, 768, 1536},
	} {
		var got []int64
		for _, p := range New(limits).listPools() {
			got = append(got, p.Size()>>20)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%+v: got %v MiB, want %v", limits, got, want)
		}
	}
}

// fillPool returns a full pool whose consumers leave when they are evicted.
func fillPool(sizes ...int64) (p *Pool, holdings []*Holding) {
	p = &Pool{}
	for _, size := range sizes {
		p.size += size
		var h *Holding
		h = p.Open(func() { go h.Release() })
		h.Take(size)
		holdings = append(holdings, h)
	}
	return p, holdings
}

func TestWhoGivesWay(t *testing.T) {
	for name, c := range map[string]struct {
		held         []int64
		after        time.Duration
		waits, moves bool // moves: the first holder makes progress
		wants        int64
		granted      bool
		used         int64
	}{
		"the largest":                 {held: []int64{10, 100, 20}, wants: 5, granted: true, used: 35},
		"the newest of equals":        {held: []int64{10, 11, 12, 13}, wants: 9, used: 46},
		"the oldest stalled":          {held: []int64{10, 11, 12, 13}, after: stallTime, wants: 9, granted: true, used: 45},
		"nobody for what cannot fit":  {held: []int64{10, 11}, after: stallTime, wants: 22, used: 21},
		"a stalled one for a waiter":  {held: []int64{100, 90}, waits: true, moves: true, wants: 50, granted: true, used: 150},
		"neither busy nor small ones": {held: []int64{100, 5}, waits: true, moves: true, wants: 5, used: 105},
	} {
		synctest.Test(t, func(t *testing.T) {
			p, holdings := fillPool(c.held...)
			time.Sleep(c.after)
			for at := time.Second; c.moves && at <= maxWait; at += time.Second {
				defer time.AfterFunc(at, holdings[0].NoteProgress).Stop()
			}
			h := p.Open(nil)
			granted := c.waits && h.Await(t.Context(), c.wants) || !c.waits && h.Take(c.wants)
			if synctest.Wait(); granted != c.granted || p.Used() != c.used || p.refusals.Load() != 1 {
				t.Errorf("%s: granted %v, %d bytes used, %d refusals", name, granted, p.Used(), p.refusals.Load())
			}
		})
	}
}
