package fleet

import (
	"context"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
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
	Epoch uint32    `cbor:"1,keyasint"`
	Ring  savedRing `cbor:"2,keyasint"` // without events
}

type savedRing struct {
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

func newUpgradingError() error {
	return fsm.NewError(fsm.CodeUnknown, "", "the gateway is being upgraded")
}

// BeginHandOver implements transit.Part.
func (f *Fleet) BeginHandOver(l *transit.Link) {
	f.moved.Store(0)
	f.offerSessions(l)
	f.history.BeginHandOver(l)
	transit.Offer(l, callIdentity, func() identity { return identity{f.epoch, f.events.exportState(false)} })
	transit.Offer(l, callRing, func() savedRing { return f.events.exportState(true) })
	transit.Offer(l, callLog, f.entrance.Connections().ListEntries)
	f.handOver.Store(l)
}

// JoinHandOver implements transit.Part.
func (f *Fleet) JoinHandOver(l *transit.Link) error {
	id, err := transit.Fetch[identity](l, callIdentity)
	if err != nil {
		return err
	}
	r := f.events
	f.epoch, r.first, r.last, r.joined = id.Epoch, id.Ring.First, id.Ring.Last, id.Ring.Last
	r.active, r.asked = true, id.Ring.Asked
	f.handOver.Store(l)
	f.offerSessions(l)
	return f.history.JoinHandOver(l)
}

// EndHandOver implements transit.Part.
func (f *Fleet) EndHandOver(l *transit.Link) {
	if old, err := transit.Fetch[savedRing](l, callRing); err == nil {
		f.events.insertEarlier(&old)
	} else if l.Split() {
		f.events.add(time.Now(), event{kind: eventMissed})
	}
	f.handOver.Store(nil)
	f.history.EndHandOver(l)
	entries, _ := transit.Fetch[[]connlog.Entry](l, callLog) // a crash loses them, as at any other time
	f.entrance.Connections().AddEarlier(entries)
}

func (r *eventRing) exportState(withEvents bool) savedRing {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := savedRing{First: r.first, Last: r.last, Asked: r.asked}
	for i := 0; withEvents && i < len(r.kept); i++ {
		out.Events = append(out.Events, savedEvent{r.kept[i].kind, r.kept[i].state, r.kept[i].Entry})
	}
	return out
}

// insertEarlier puts the events of the old process before those of this one, whose numbers nobody has seen yet.
func (r *eventRing) insertEarlier(old *savedRing) {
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

// answerWhenWhole is for questions that only one process can answer. They wait for the end of a short hand-over.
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
