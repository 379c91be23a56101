package webhook

import (
	"context"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/node/directory"
	"github.com/turnout-mqtt/turnout/node/transit"
	"github.com/turnout-mqtt/turnout/proxy"
)

// During an upgrade, each process sends the events that it has queued. At the end, the successor fetches the rest.

const callBacklog = "webhook-backlog"

// lastBacklog is what the old process leaves to its successor.
type lastBacklog struct {
	Events   []savedEvent `cbor:"1,keyasint,omitempty"`
	Dropped  uint64       `cbor:"2,keyasint,omitempty"`
	LastDrop time.Time    `cbor:"3,keyasint"`
	Failure  string       `cbor:"4,keyasint,omitempty"`
	Failing  time.Time    `cbor:"5,keyasint"`
	// Without the directory:
	Departures []directory.Departure `cbor:"6,keyasint,omitempty"`
	Farewells  map[string]time.Time  `cbor:"7,keyasint,omitempty"` // of all gateways that ran; zero: it said none
}

// BeginHandOver implements transit.Part.
func (w *Webhook) BeginHandOver(l *transit.Link) {
	w.handOver.Store(l)
	transit.Handle(l, callBacklog, w.releaseBacklog)
}

// JoinHandOver implements transit.Part.
func (w *Webhook) JoinHandOver(l *transit.Link) error {
	w.handOver.Store(l)
	return nil
}

// releaseBacklog stops sending for good. A request on its way gets a moment, or the receiver would have it twice.
func (w *Webhook) releaseBacklog(ctx context.Context, _ transit.None) (lastBacklog, error) {
	ctx, cancel := context.WithTimeout(ctx, goodbye)
	defer cancel()
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.released = true; len(w.batch) > 0 && w.failure == "" && ctx.Err() == nil; w.mu.Lock() {
		w.mu.Unlock()
		sleepFor(ctx, 5*time.Millisecond)
	}
	out := lastBacklog{
		Events: w.exportEvents(slices.Concat(w.batch, w.queue)), Dropped: w.dropped, LastDrop: w.lastDrop,
		Failure: w.failure, Failing: w.failing, Departures: w.listDepartures(), Farewells: map[string]time.Time{},
	}
	for id, s := range w.watched.sights {
		if !s.done {
			out.Farewells[id] = s.farewell
		}
	}
	return out, nil
}

// EndHandOver implements transit.Part.
func (w *Webhook) EndHandOver(l *transit.Link) {
	defer w.handOver.Store(nil)
	if l.InSuccessor() && w.On() {
		last, _ := transit.Fetch[lastBacklog](l, callBacklog) // after a crash, the directory sends a reset
		w.inheritBacklog(&last)
		w.AdoptDepartures(last.Departures)
	}
	w.mu.Lock()
	w.recheckDue = w.adopt == nil
	w.mu.Unlock()
}

func (w *Webhook) inheritBacklog(last *lastBacklog) {
	w.queueSaved(last.Events)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.dropped += last.Dropped; last.LastDrop.After(w.lastDrop) {
		w.lastDrop = last.LastDrop
	}
	if last.Failure != "" && len(last.Events) > 0 { // the next request that succeeds ends the alarm
		w.failure, w.failing = last.Failure, last.Failing
	}
	if w.watched.sights == nil {
		w.watched.sights = map[string]sight{}
	}
	for id, farewell := range last.Farewells {
		if _, known := w.watched.sights[id]; !known {
			w.watched.sights[id] = sight{farewell: farewell}
		}
	}
}

// AdoptDepartures waits for devices that left the other process of an upgrade, in a fleet without the directory.
func (w *Webhook) AdoptDepartures(list []directory.Departure) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range list {
		d := &departure{event: newDeviceEvent(offline, &list[i].Device), begun: int64(list[i].Begun)}
		d.device, d.known = proxy.HashDevice(d.key, d.client)
		d.due = time.UnixMilli(d.at).Add(w.config.OfflineAfter)
		if own := w.presence.waiting[deviceID(d.device, d.known, d.key, d.client)]; own == nil || own.begun < d.begun {
			w.presence.add(d)
		}
	}
	slices.SortStableFunc(w.presence.order, func(a, b *departure) int { return a.due.Compare(b.due) })
	w.recheckDue = w.adopt == nil
	w.bound(time.Now())
}

// recheckDepartures asks the other gateways for the devices that left, once after an upgrade. Their notices of new
// sessions may not have arrived.
func (w *Webhook) recheckDepartures(ctx context.Context) {
	var ended []proxy.Begun
	w.mu.Lock()
	if w.recheckDue {
		for _, d := range w.presence.waiting {
			if d.known {
				ended = append(ended, proxy.Begun{Device: d.device}) // older than any session, so it ends none
			}
		}
	}
	w.recheckDue = false
	w.mu.Unlock()
	if len(ended) > 0 && w.recheck != nil {
		w.recheck(ctx, slices.Values(ended))
	}
}
