package application

import (
	"context"
	"errors"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// recorder is what a persistent session knows of its record in the tables.
type recorder struct {
	known *fsm.Application // as it was loaded or last found up to date
	left  int64            // Unix milliseconds; 0 while connected
}

func (s *session) readRecord() *fsm.Application {
	return s.srv.opts.Tables.Topology().Application(s.key)
}

// loadRecord resumes the stored session. Without a leader it goes by the local tables.
func (s *session) loadRecord() {
	if s.connect.CleanStart {
		return
	}
	ctx, cancel := context.WithTimeout(s.ctx, s.srv.timers.write/3)
	defer cancel()
	_, _ = s.srv.opts.Log.Barrier(ctx) // if it fails, checkOwner notices outdated tables later
	stored := s.readRecord()
	if s.record.known = stored; stored == nil || stored.Expired(time.Now().UnixMilli()) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.resumed = true
	for _, f := range stored.Filters {
		s.subs.put(f)
	}
	for _, saved := range stored.Legs {
		if int(saved.Slot)+int(saved.MoreSlots) >= maxLegs {
			continue
		}
		l := s.addLeg(saved)
		l.subscribed, l.owesClean, l.at = saved.Subscribed, saved.OwesCleanStart, saved.At
		l.collects = stored.HasQueue(&saved)
		for _, text := range saved.OwesUnsubscribe {
			l.owesUnsubscribe[text] = true
		}
	}
}

// beginRecord writes what must be stored before the CONNACK. A resumed session needs no leader.
func (s *session) beginRecord() error {
	switch {
	case s.expiry == 0:
		return s.removeRecord(s.ctx)
	case !s.resumed:
		return s.saveRecord(s.ctx)
	}
	return nil
}

// refreshRecord stores the state of the legs. After a failure, the next call tries again.
func (s *session) refreshRecord() {
	s.mu.Lock()
	unsaved := s.subs.unsaved
	s.subs.unsaved = false
	s.mu.Unlock()
	if s.expiry == 0 || !unsaved && s.readRecord() == s.record.known {
		return
	}
	if err := s.saveRecord(s.ctx); err != nil {
		s.mu.Lock()
		s.subs.unsaved = true
		s.mu.Unlock()
	}
}

// endRecord starts the expiry of the session. If that fails, the leader does it later.
func (s *session) endRecord() {
	if e := s.findEnding(); s.expiry == 0 || e == endTakenOver || e == endRemoved {
		return
	}
	s.record.left = time.Now().UnixMilli()
	write := s.saveRecord
	if s.buildRecord().ExpirySeconds == 0 {
		write = s.removeRecord
	}
	if err := write(s.srv.ctx); err != nil {
		s.log.Debug("end of session not stored", "error", err)
	}
}

func (s *session) buildRecord() fsm.Application {
	claim := s.readClaim()
	s.mu.Lock()
	defer s.mu.Unlock()
	a := fsm.Application{
		ID: s.key, Clusters: s.listener.Clusters, ExpirySeconds: s.findFinalExpiry(), Left: s.record.left,
		Gateway: s.srv.opts.Log.ID(), Connection: claim.Epoch, BrokerClientID: claim.BrokerClientID,
	}
	a.Filters = s.subs.list()
	room := maxOwedBytes
	for _, l := range s.legs {
		saved := fsm.ApplicationLeg{
			Leg: l.place, Slot: l.ids.slot, MoreSlots: l.ids.moreSlots, Subscribed: l.subscribed, OwesCleanStart: l.owesClean,
			OwesUnsubscribe: l.listOwed(&room),
		}
		if s.srv.opts.Tables.Topology().Features >= fsm.Level7 {
			saved.At, saved.Leftover, saved.GroupsSince = l.at, l.collects && !a.HasQueue(&saved), l.groupsSince
		}
		a.Legs = append(a.Legs, saved)
	}
	return a
}

// maxOwedBytes bounds the removed filters in a record, which must fit into one command.
const maxOwedBytes = 160 << 10

// listOwed returns the filters that the broker is still to unsubscribe, as many as there is room for. More come together
// only if a link breaks while a hub unsubscribes. This connection still removes them all.
func (l *leg) listOwed(room *int) []string {
	owed := slices.Sorted(maps.Keys(l.owesUnsubscribe))
	for i, text := range owed {
		if *room -= len(text) + 3; *room < 0 {
			return append([]string(nil), owed[:i]...)
		}
	}
	return owed
}

// checkOwner returns why this connection may not replace the stored record, or nil.
func (s *session) checkOwner(stored *fsm.Application) *ending {
	switch epoch := s.readClaim().Epoch; {
	case stored == nil && s.accepted:
		if s.compareClaims(s.ctx) { // a successor with a clean session removes the record too
			return endTakenOver
		}
		return endRemoved
	case stored == nil || stored.Connection == epoch:
		return nil
	case stored.Connection > epoch:
		return endTakenOver
	case !s.connect.CleanStart && (s.record.known == nil || !slices.Equal(stored.Filters, s.record.known.Filters)):
		return endOutdated
	}
	return nil
}

// saveRecord returns once the tables have the session as it is now.
func (s *session) saveRecord(ctx context.Context) (err error) {
	for complete := false; !complete && err == nil; {
		err = s.changeRecord(ctx, func(stored *fsm.Application) (fsm.Command, error) {
			if e := s.checkOwner(stored); e != nil {
				s.end(e)
				return nil, e
			}
			wanted := s.buildRecord()
			if wanted.Reordered = s.findReordered(stored); stored != nil {
				wanted.Version = stored.Version
			}
			if complete = stored != nil && isSameRecord(wanted, *stored); complete {
				s.record.known = stored
				return nil, nil
			}
			var put *fsm.PutApplication
			put, complete = s.srv.opts.Tables.Topology().PlanPutApplication(stored, wanted)
			return put, nil
		})
	}
	return err
}

// saveFilters is saveRecord with more patience for a slow leader, because few clients repeat a refused SUBSCRIBE.
func (s *session) saveFilters() error {
	for began := time.Now(); ; {
		err := s.saveRecord(s.legsCtx)
		isSlow := errors.Is(err, fsm.ErrTimeout) || errors.Is(err, fsm.ErrUnknown)
		if !isSlow || time.Since(began) >= s.srv.timers.hold || !pause(s.legsCtx, s.srv.timers.retry) {
			return err
		}
	}
}

// isSameRecord spares reflection the filters, which may be many.
func isSameRecord(a, b fsm.Application) bool {
	sameFilters := slices.Equal(a.Filters, b.Filters)
	a.Filters, b.Filters = nil, nil
	return sameFilters && reflect.DeepEqual(a, b)
}

func (s *session) removeRecord(ctx context.Context) error {
	return s.changeRecord(ctx, func(stored *fsm.Application) (fsm.Command, error) {
		if stored == nil || stored.Connection > s.readClaim().Epoch {
			return nil, nil
		}
		return &fsm.RemoveApplication{ID: s.key, IfVersion: &stored.Version}, nil
	})
}

// changeRecord proposes what plan returns, and plans again if the record has changed meanwhile.
func (s *session) changeRecord(ctx context.Context, plan func(*fsm.Application) (fsm.Command, error)) error {
	ctx, cancel := context.WithTimeout(ctx, s.srv.timers.write)
	defer cancel()
	for {
		command, err := plan(s.readRecord())
		if command == nil {
			return err
		}
		_, err = s.srv.opts.Log.Propose(ctx, command)
		if !errors.Is(err, fsm.ErrConflict) && !errors.Is(err, fsm.ErrNotFound) || !pause(ctx, s.srv.timers.retry) {
			return err
		}
	}
}
