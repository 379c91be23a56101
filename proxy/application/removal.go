package application

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// removalMemory is how long a gateway remembers the result of a removal. A session can notice that its record is gone,
// and end, before the gateway that removed it asks for the result.
const removalMemory = time.Minute

// removals has the legs at which removed applications have unsubscribed. Its lock is taken last.
type removals struct {
	mu     sync.Mutex
	latest map[fsm.ApplicationID]removal
}

type removal struct {
	at   time.Time
	legs []fsm.Leg
}

func (r *removals) add(id fsm.ApplicationID, legs []fsm.Leg) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.latest == nil {
		r.latest = map[fsm.ApplicationID]removal{}
	}
	maps.DeleteFunc(r.latest, func(_ fsm.ApplicationID, old removal) bool { return time.Since(old.at) > removalMemory })
	r.latest[id] = removal{time.Now(), legs}
}

// take returns a result only once, so that it cannot be taken for that of a later removal.
func (r *removals) take(id fsm.ApplicationID) []fsm.Leg {
	r.mu.Lock()
	defer r.mu.Unlock()
	found := r.latest[id]
	if delete(r.latest, id); time.Since(found.at) > removalMemory {
		return nil
	}
	return found.legs
}

// TakeUnsubscribed returns the legs whose brokers have confirmed that a removed application has no filters there any
// more. It first waits for the end of the application's connection, if that has begun, or until ctx ends.
func (srv *Server) TakeUnsubscribed(ctx context.Context, id fsm.ApplicationID) []fsm.Leg {
	for _, s := range srv.listSessions() {
		if s.key == id && s.findEnding() == endRemoved {
			select {
			case <-s.gone:
			case <-ctx.Done():
			}
		}
	}
	return srv.removals.take(id)
}

// isRecordGone reports whether the tables have no record of the session. The order to disconnect can arrive before
// this gateway has applied the removal.
func (s *session) isRecordGone() bool {
	if s.readRecord() != nil {
		ctx, cancel := context.WithTimeout(s.legsCtx, s.srv.timers.ask)
		defer cancel()
		_, _ = s.srv.opts.Log.Barrier(ctx) // if it fails, the filters stay, and the operator is told
	}
	return s.readRecord() == nil
}

// unsubscribeAll removes the filters of a removed application at its brokers. Its sessions there outlive the
// connection, and would keep their share of a $share group. The caller holds s.mu, which is released while waiting.
func (s *session) unsubscribeAll() {
	s.mu.Unlock()
	gone := s.isRecordGone()
	if s.mu.Lock(); !gone { // the application would resume a session that has heard nothing
		return
	}
	sent := map[fsm.Leg][]*exchange{}
	for _, l := range s.legs {
		if l.link == nil {
			continue
		}
		sent[l.place] = nil
		for _, text := range slices.AppendSeq(slices.Collect(maps.Keys(s.subs.filters)), maps.Keys(l.owesUnsubscribe)) {
			sent[l.place] = append(sent[l.place], l.link.unsubscribe(text))
		}
	}
	all := slices.Concat(slices.Collect(maps.Values(sent))...)
	s.waitUntil(s.legsCtx, lingerTime, func() bool {
		return !slices.ContainsFunc(all, func(e *exchange) bool { return !e.answered && !e.lost })
	})
	failed := func(e *exchange) bool { return !e.answered || e.code >= mqtt.CodeUnspecifiedError }
	maps.DeleteFunc(sent, func(_ fsm.Leg, list []*exchange) bool { return slices.ContainsFunc(list, failed) })
	s.srv.removals.add(s.key, slices.Collect(maps.Keys(sent)))
}
