// Package series remembers key figures of one gateway: every 10 seconds for an hour and every minute for a day. It owns the memory and the clock of
// the steps, and knows nothing of what the figures mean.
//
// Steps lie on the wall clock: the step with number n ends n step lengths after 1970. So steps of different gateways can be added up. A step in which
// the gateway did not run is a gap.
package series

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/node/transit"
)

// The two resolutions.
const (
	Short = 10 * time.Second // kept for an hour
	Long  = time.Minute      // kept for a day
)

// Key names one figure, for example {"sessions", "west"}.
type Key struct{ Name, Label string }

// Sample is what a gateway reads at the end of a step.
type Sample struct {
	Applied uint64          // log index that the tables have reached; too large for a float32
	Values  map[Key]float64 // for example sessions
	Counts  map[Key]float64 // since the start of the process, for example connects; a step keeps the difference
}

// Row is one figure over several steps. NaN is a gap.
type Row struct {
	Key
	Values []float32
}

// History keeps the samples of one gateway.
type History struct {
	mu    sync.Mutex // guards rings
	rings []*ring

	sampling  sync.Mutex    // guards what follows; taken before mu
	read      func() Sample // nil before Run
	inherited Sample        // the counts of earlier processes
	handOver  *transit.Link // nil unless an upgrade runs
}

// New returns an empty history.
func New() *History {
	return &History{rings: []*ring{newRing(Short, int(time.Hour/Short)), newRing(Long, int(24*time.Hour/Long))}}
}

// Run takes a sample at the end of each step until ctx ends.
func (h *History) Run(ctx context.Context, read func() Sample) {
	h.sampling.Lock()
	h.read = read
	h.copyHistory() // again, for the steps in which this process was loading
	first := untilNext(time.Now())
	if h.inherited.Counts != nil { // the old process has covered the beginning of this step
		first = time.Until(time.Now().Truncate(Short).Add(Short))
	}
	h.sampling.Unlock()
	timer := time.NewTimer(first)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		}
		now := time.Now()
		h.recordSample(ctx, now)
		timer.Reset(untilNext(now))
	}
}

// untilNext returns the time to the end of the next step. A timer that was a little early must not fire twice for one step.
func untilNext(now time.Time) time.Duration {
	end := time.Unix((number(now, Short)+1)*int64(Short/time.Second), 0)
	return end.Sub(now.Round(0)) // by the wall clock
}

// number returns the number of the step whose end is nearest.
func number(at time.Time, step time.Duration) int64 {
	return (at.UnixMilli() + step.Milliseconds()/2) / step.Milliseconds()
}

// Add records the sample of the step that ended at about now. Only tests call it themselves.
func (h *History) Add(now time.Time, s Sample) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, r := range h.rings {
		if n := number(now, Short); n%int64(r.step/Short) == 0 {
			r.add(now, &s)
		}
	}
}

// Read returns the steps with the numbers from to to, both included, of the figures that want chooses. applied has the log index at the end of each
// step, 0 for a gap. step is Short or Long; there is nothing for others.
func (h *History) Read(step time.Duration, from, to int64, want func(Key) bool) (applied []uint64, rows []Row) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, r := range h.rings {
		if r.step == step && from <= to && to-from < int64(2*len(r.slots)) {
			return r.read(from, to, want)
		}
	}
	return nil, nil
}

// ring keeps the last steps of one length.
type ring struct {
	step   time.Duration
	slots  []slot // a step is at its number modulo the length
	layout *layout

	counts map[Key]float64 // of the sample before
	at     time.Time       // of that sample
}

// slot is one step. Its values are in the order of its layout. Figures that came later are missing at the end, and were 0.
type slot struct {
	number  int64
	applied uint64
	layout  *layout // nil: never used
	values  []float32
}

// layout gives each figure a place, so that a step needs only 4 bytes for it.
type layout struct {
	keys   []Key
	places map[Key]int
}

func newRing(step time.Duration, steps int) *ring {
	return &ring{step: step, slots: make([]slot, steps), layout: newLayout()}
}

func newLayout() *layout { return &layout{places: map[Key]int{}} }

func (r *ring) add(now time.Time, s *Sample) {
	if figures := len(s.Values) + len(s.Counts); len(r.layout.keys) > 2*figures+64 {
		r.layout = newLayout() // most of its figures are gone, for example with their clusters
	}
	n := number(now, r.step)
	at := &r.slots[n%int64(len(r.slots))]
	at.number, at.applied, at.layout, at.values = n, s.Applied, r.layout, at.values[:0]
	// After a pause, for example of the whole machine, the count since the last sample belongs to several steps. This one gets its share.
	share := 1.0
	if !r.at.IsZero() {
		share = max(1, math.Round(float64(now.Sub(r.at))/float64(r.step)))
	}
	for k, v := range s.Values {
		at.set(k, v)
	}
	for k, v := range s.Counts {
		at.set(k, (v-r.counts[k])/share)
	}
	r.counts, r.at = s.Counts, now
}

func (s *slot) set(k Key, v float64) {
	place, known := s.layout.places[k]
	if !known {
		place = len(s.layout.keys)
		s.layout.keys = append(s.layout.keys, k)
		s.layout.places[k] = place
	}
	for len(s.values) <= place {
		s.values = append(s.values, 0)
	}
	s.values[place] = float32(v)
}

func (r *ring) read(from, to int64, want func(Key) bool) (applied []uint64, rows []Row) {
	steps := int(to - from + 1)
	applied = make([]uint64, steps)
	present := make([]bool, steps)
	byKey := map[Key][]float32{}
	places := map[*layout][][]float32{} // the rows of each layout; nil: not wanted
	for i := range steps {
		s := &r.slots[(from+int64(i))%int64(len(r.slots))]
		if s.layout == nil || s.number != from+int64(i) {
			continue
		}
		applied[i], present[i] = s.applied, true
		into := places[s.layout]
		for _, k := range s.layout.keys[len(into):] {
			if byKey[k] == nil && want(k) {
				byKey[k] = make([]float32, steps)
				rows = append(rows, Row{k, byKey[k]})
			}
			into = append(into, byKey[k])
		}
		places[s.layout] = into
		for place, v := range s.values {
			if into[place] != nil {
				into[place][i] = v
			}
		}
	}
	for _, row := range rows {
		for i := range row.Values {
			if !present[i] {
				row.Values[i] = float32(math.NaN())
			}
		}
	}
	return applied, rows
}
