package ledger

import (
	"context"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/retained"
)

const (
	markWait  = 2 * time.Second
	markPause = 300 * time.Millisecond
)

// FindOutdated returns the retained messages at a place that a device must not get, and whether a copy to that place
// is unfinished. It never blocks, and knows of this gateway's copies before the tables do.
func (l *Ledger) FindOutdated(o fsm.SessionOwner, at fsm.Place) (values fsm.OutdatedValues, unfinished bool) {
	if job := l.copier.findJob(o); job != nil && job.To == at {
		if job.finished.Load() {
			return "", false
		}
		return job.Outdated()
	}
	s, topo := l.tables.StoredSession(o.Key, o.Tenant), l.tables.Topology()
	if i := topo.FindFailedCopy(&s); i >= 0 && topo.SharesSessions(s.At, at) {
		return fsm.OutdatedValues(s.Left[i].Outdated), true
	}
	return "", false
}

// IsWriting reports whether a copy to a place could overwrite a retained message that the device publishes now. It
// never blocks.
func (l *Ledger) IsWriting(o fsm.SessionOwner, at fsm.Place) bool {
	job := l.copier.findJob(o)
	return job != nil && job.To == at && job.IsWriting()
}

// DelayRetained reports whether a gateway that has missed the switch may have replaced a retained message at the old
// place. The device must then not get it now: the copy sends it later if it is still current. It never blocks.
func (l *Ledger) DelayRetained(o fsm.SessionOwner, at fsm.Place, topic, payload string) bool {
	job := l.copier.findJob(o)
	if job == nil || job.To != at {
		return false
	}
	job.mu.Lock()
	defer job.mu.Unlock()
	if job.doubted {
		job.delayed = job.delayed.With(topic, payload)
	}
	return job.doubted
}

// beginDoubt notes that another attempt will follow, because a value may have slipped to the old place.
func (job *copyJob) beginDoubt() {
	job.mu.Lock()
	defer job.mu.Unlock()
	job.doubted = true
}

// endDoubt passes the delayed values to the copy, and reports whether there are any.
func (job *copyJob) endDoubt() bool {
	job.mu.Lock()
	defer job.mu.Unlock()
	job.Owe(job.delayed)
	job.doubted = false
	return job.delayed != ""
}

// NoteRetained keeps an unfinished copy from undoing a retained message that was just published at a place. It returns
// at once unless the copy could overlook that change, and otherwise within two seconds.
func (l *Ledger) NoteRetained(ctx context.Context, o fsm.SessionOwner, at fsm.Place, topic string, payload []byte) {
	outdated, unfinished := l.FindOutdated(o, at)
	if !unfinished || len(payload) > 0 && !outdated.Hides(topic, string(payload)) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, markWait)
	defer cancel()
	for {
		err := retained.MarkChange(ctx, l.copier.o.Retained, at, o.Key, topic)
		if err == nil {
			return
		}
		if !sleep.For(ctx, markPause) {
			l.copier.o.Logger.Warn("a late copy may undo a retained message", "device", string(o.Key), "error", err)
			return
		}
	}
}
