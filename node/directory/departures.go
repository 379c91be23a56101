package directory

import (
	"container/heap"
	"slices"
	"time"
)

// departure is an ended session. It is kept until its device has a newer one, or the receiver has its offline event.
type departure struct {
	record
	event    Device
	due      time.Time // of the next query
	position int       // in the heap
	number   uint64    // of the offline event; 0: none is queued
	gone     [2]bool   // which targets have answered the last query with kindGone
	waited   bool      // for an older session
	trusted  bool      // the receiver has the device as online at this place
}

// departures finds departures by device and by the time of their next query.
type departures struct {
	byDevice map[uint64][]*departure // by DeviceHash.Client
	byDue    dueHeap
}

func (ds *departures) add(d *departure) {
	ds.byDevice[d.device.Client] = append(ds.byDevice[d.device.Client], d)
	heap.Push(&ds.byDue, d)
}

func (ds *departures) remove(d *departure) {
	client := d.device.Client
	ds.byDevice[client] = slices.DeleteFunc(ds.byDevice[client], func(other *departure) bool { return other == d })
	if len(ds.byDevice[client]) == 0 {
		delete(ds.byDevice, client)
	}
	heap.Remove(&ds.byDue, d.position)
}

func (ds *departures) find(r *record) *departure {
	for _, d := range ds.byDevice[r.device.Client] {
		if d.begun == r.begun {
			return d
		}
	}
	return nil
}

func (ds *departures) all(yield func(*departure) bool) { slices.Values(ds.byDue)(yield) }

// takeDue returns a departure that is due and postpones it until next. It returns nil if there is none.
func (ds *departures) takeDue(now, next time.Time) *departure {
	if len(ds.byDue) == 0 || ds.byDue[0].due.After(now) {
		return nil
	}
	d := ds.byDue[0]
	d.due = next
	heap.Fix(&ds.byDue, 0)
	return d
}

// dueHeap implements heap.Interface.
type dueHeap []*departure

func (h dueHeap) Len() int           { return len(h) }
func (h dueHeap) Less(i, j int) bool { return h[i].due.Before(h[j].due) }

func (h dueHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].position, h[j].position = i, j
}

func (h *dueHeap) Push(x any) {
	x.(*departure).position = len(*h)
	*h = appendInTurns(*h, x.(*departure))
}

func (h *dueHeap) Pop() any {
	last := len(*h) - 1
	d := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return d
}
