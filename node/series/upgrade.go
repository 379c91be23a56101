package series

import (
	"context"
	"time"

	"github.com/turnout-mqtt/turnout/node/transit"
)

// During an upgrade, the successor copies the history. Its samples include the figures of the old process.
const (
	callHistory = "series-history"
	callSample  = "series-sample"
)

type savedRing struct {
	Step    time.Duration   `cbor:"1,keyasint"`
	Layouts [][]Key         `cbor:"2,keyasint"`
	Slots   []savedSlot     `cbor:"3,keyasint"`
	Counts  map[Key]float64 `cbor:"4,keyasint"`
	At      time.Time       `cbor:"5,keyasint"`
}

type savedSlot struct {
	Number  int64     `cbor:"1,keyasint"`
	Applied uint64    `cbor:"2,keyasint"`
	Layout  int       `cbor:"3,keyasint"`
	Values  []float32 `cbor:"4,keyasint"`
}

// BeginHandOver implements transit.Part.
func (h *History) BeginHandOver(l *transit.Link) {
	h.sampling.Lock()
	defer h.sampling.Unlock()
	h.handOver = l
	transit.Offer(l, callHistory, h.exportRings)
	transit.Offer(l, callSample, func() Sample {
		h.sampling.Lock()
		defer h.sampling.Unlock()
		return h.readWith(h.inherited)
	})
}

// JoinHandOver implements transit.Part.
func (h *History) JoinHandOver(l *transit.Link) error {
	h.handOver = l
	h.copyHistory()
	return nil
}

// EndHandOver implements transit.Part.
func (h *History) EndHandOver(l *transit.Link) {
	h.sampling.Lock()
	defer h.sampling.Unlock()
	if last, err := transit.Fetch[Sample](l, callSample); err == nil {
		h.inherited.Counts = last.Counts
	}
	h.handOver = nil
}

// recordSample leaves a gap if a process with sessions cannot be counted.
func (h *History) recordSample(ctx context.Context, now time.Time) {
	h.sampling.Lock()
	defer h.sampling.Unlock()
	if !h.handOver.Split() {
		h.Add(now, h.readWith(h.inherited))
	} else if h.handOver.InSuccessor() {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if old, err := transit.Call[Sample](ctx, h.handOver, callSample, transit.None{}); err == nil {
			h.inherited.Counts = old.Counts
			h.Add(now, h.readWith(old))
		}
	}
}

// readWith adds the figures of this process to those of others. The caller holds h.sampling.
func (h *History) readWith(others Sample) Sample {
	if h.read == nil {
		return others
	}
	own := h.read()
	return Sample{own.Applied, sumFigures(own.Values, others.Values), sumFigures(own.Counts, others.Counts)}
}

func sumFigures(all ...map[Key]float64) map[Key]float64 {
	sum := map[Key]float64{}
	for _, figures := range all {
		for k, v := range figures {
			sum[k] += v
		}
	}
	return sum
}

func (h *History) exportRings() (out []savedRing) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, r := range h.rings {
		saved, numbers := savedRing{Step: r.step, Counts: r.counts, At: r.at}, map[*layout]int{}
		for _, s := range r.slots {
			if s.layout == nil {
				continue
			}
			if _, known := numbers[s.layout]; !known {
				numbers[s.layout], saved.Layouts = len(saved.Layouts), append(saved.Layouts, s.layout.keys)
			}
			saved.Slots = append(saved.Slots, savedSlot{s.number, s.applied, numbers[s.layout], append([]float32{}, s.values...)})
		}
		out = append(out, saved)
	}
	return out
}

// copyHistory fetches the steps of the old process, if there is one. The caller holds h.sampling.
func (h *History) copyHistory() {
	if !h.handOver.InSuccessor() {
		return
	}
	list, _ := transit.Fetch[[]savedRing](h.handOver, callHistory) // without them, the history has a gap
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, saved := range list {
		for _, r := range h.rings {
			if r.step == saved.Step {
				r.importSteps(&saved)
			}
		}
	}
	h.inherited.Counts = h.rings[0].counts
}

func (r *ring) importSteps(saved *savedRing) {
	layouts := make([]layout, len(saved.Layouts))
	for _, s := range saved.Slots {
		layouts[s.Layout].keys = saved.Layouts[s.Layout]
		r.slots[s.Number%int64(len(r.slots))] = slot{s.Number, s.Applied, &layouts[s.Layout], s.Values}
	}
	r.counts, r.at = saved.Counts, saved.At
}
