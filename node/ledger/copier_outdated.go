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

// IsCopy reports whether a message at a place is a copy of a retained one from the place of the session. It knows that
// only between Prepare and the switch, and never blocks.
func (l *Ledger) IsCopy(o fsm.SessionOwner, at fsm.Place, topic, payload string) bool {
	job := l.copier.findJob(o)
	return job != nil && job.To == at && job.IsFromLastStay(topic, payload)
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
