package fleet

import (
	"context"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/events"
	"github.com/turnout-mqtt/turnout/node/transit"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

// Names of the calls between the two processes of an upgrade. upgrade_sessions.go has those about sessions.
const (
	callIdentity = "fleet-identity"
	callRing     = "fleet-events"
	callLog      = "fleet-connections"
)

// identity keeps the ids of sessions, the cursors of lists and the positions in the stream of events valid.
type identity struct {
	Epoch uint32       `cbor:"1,keyasint"`
	Ring  events.Saved `cbor:"2,keyasint"` // without events
}

func newUpgradingError() error {
	return fsm.NewError(fsm.CodeUnknown, "", "the gateway is being upgraded")
}

// BeginHandOver implements transit.Part.
func (f *Fleet) BeginHandOver(l *transit.Link) {
	f.moved.Store(0)
	f.offerSessions(l)
	f.charts.History.BeginHandOver(l)
	transit.Offer(l, callIdentity, func() identity { return identity{f.epoch, f.events.Save(false)} })
	transit.Offer(l, callRing, func() events.Saved { return f.events.Save(true) })
	transit.Offer(l, callLog, f.entrance.Connections().ListEntries)
	f.handOver.Store(l)
}

// JoinHandOver implements transit.Part.
func (f *Fleet) JoinHandOver(l *transit.Link) error {
	id, err := transit.Fetch[identity](l, callIdentity)
	if err != nil {
		return err
	}
	f.epoch = id.Epoch
	f.events.Continue(id.Ring)
	f.handOver.Store(l)
	f.offerSessions(l)
	return f.charts.History.JoinHandOver(l)
}

// EndHandOver implements transit.Part.
func (f *Fleet) EndHandOver(l *transit.Link) {
	if old, err := transit.Fetch[events.Saved](l, callRing); err == nil {
		f.events.InsertEarlier(&old)
	} else if l.Split() {
		f.events.NoteGap()
	}
	f.handOver.Store(nil)
	f.charts.History.EndHandOver(l)
	entries, _ := transit.Fetch[[]connlog.Entry](l, callLog) // a crash loses them, as at any other time
	f.entrance.Connections().AddEarlier(entries)
}

// answerWhenWhole is for questions that only one process can answer. They wait for the end of a short upgrade.
func answerWhenWhole[Request, Reply any](f *Fleet, answer answerFunc[Request, Reply]) answerFunc[Request, Reply] {
	return func(ctx context.Context, r Request) (none Reply, _ error) {
		if !awaitCondition(ctx, func() bool { return !f.handOver.Load().Split() }) {
			return none, newUpgradingError()
		}
		return answer(ctx, r)
	}
}

// awaitCondition polls, for less time than callers wait.
func awaitCondition(ctx context.Context, holds func() bool) bool {
	for began := time.Now(); !holds(); time.Sleep(time.Millisecond) {
		if ctx.Err() != nil || time.Since(began) > countWait*3/4 {
			return false
		}
	}
	return true
}
