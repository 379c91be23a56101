package webhook

import (
	"context"
	"time"

	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/transit"
)

// During an upgrade, each process sends the events that it has queued. At the end, the successor fetches the rest.

const callBacklog = "webhook-backlog"

// lastBacklog is what the old process leaves to its successor.
type lastBacklog struct {
	Events   []event   `cbor:"1,keyasint,omitempty"`
	Dropped  uint64    `cbor:"2,keyasint,omitempty"`
	LastDrop time.Time `cbor:"3,keyasint"`
	Failure  string    `cbor:"4,keyasint,omitempty"`
	Failing  time.Time `cbor:"5,keyasint"`
	legacyState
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
	for w.released = true; len(w.batch) > 0 && w.failure == "" && ctx.Err() == nil; w.mu.Lock() {
		w.mu.Unlock()
		sleep.For(ctx, 5*time.Millisecond)
	}
	out := lastBacklog{
		Events: w.exportEvents(w.batch, w.queue), Dropped: w.dropped, LastDrop: w.lastDrop,
		Failure: w.failure, Failing: w.failing,
	}
	w.mu.Unlock()
	out.legacyState = w.ExportState()
	return out, nil
}

// EndHandOver implements transit.Part.
func (w *Webhook) EndHandOver(l *transit.Link) {
	defer w.handOver.Store(nil)
	var last lastBacklog
	if l.InSuccessor() && w.On() {
		last, _ = transit.Fetch[lastBacklog](l, callBacklog) // after a crash, the directory sends a reset
		w.inheritBacklog(&last)
	}
	w.ImportState(last.legacyState)
}

func (w *Webhook) inheritBacklog(last *lastBacklog) {
	for _, e := range last.Events {
		w.queueEvent(e)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.dropped += last.Dropped; last.LastDrop.After(w.lastDrop) {
		w.lastDrop = last.LastDrop
	}
	if last.Failure != "" && len(last.Events) > 0 { // the next request that succeeds ends the alarm
		w.failure, w.failing = last.Failure, last.Failing
	}
}
