package events

import (
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

// Saved is what the old process of an upgrade passes to its successor, so that readers keep their positions.
type Saved struct {
	First  uint64       `cbor:"1,keyasint"`
	Last   uint64       `cbor:"2,keyasint"`
	Asked  time.Time    `cbor:"3,keyasint"`
	Events []savedEvent `cbor:"4,keyasint,omitempty"`
}

type savedEvent struct {
	Kind  string        `cbor:"1,keyasint"`
	State string        `cbor:"2,keyasint,omitempty"`
	Entry connlog.Entry `cbor:"3,keyasint"`
}

// Save returns the numbers of the events, and on request the events themselves.
func (h *Hub) Save(withEvents bool) Saved {
	r := h.ring
	r.mu.Lock()
	defer r.mu.Unlock()
	out := Saved{First: r.first, Last: r.last, Asked: r.asked}
	for i := 0; withEvents && i < len(r.kept); i++ {
		out.Events = append(out.Events, savedEvent{r.kept[i].kind, r.kept[i].state, r.kept[i].Entry})
	}
	return out
}

// Continue makes a successor go on with the numbers of the old process. Call it before the first event.
func (h *Hub) Continue(old Saved) {
	r := h.ring
	r.first, r.last, r.joined, r.active, r.asked = old.First, old.Last, old.Last, true, old.Asked
}

// NoteGap tells readers that the events of the old process are lost.
func (h *Hub) NoteGap() { h.ring.add(time.Now(), event{kind: eventMissed}) }

// InsertEarlier puts the events of the old process before those of this one, whose numbers nobody has seen yet.
func (h *Hub) InsertEarlier(old *Saved) {
	r := h.ring
	r.mu.Lock()
	defer r.mu.Unlock()
	own := r.last - r.joined
	if r.last = old.Last + own; !r.active || uint64(len(r.kept)) < own {
		return // they count as missed
	}
	earlier := make([]event, len(old.Events))
	for i, e := range old.Events {
		earlier[i] = event{kind: e.Kind, state: e.State, Entry: e.Entry}
		r.bytes += earlier[i].size()
	}
	r.kept = slices.Concat(earlier, r.kept) // the next event restores the bounds
}
