package moves

import (
	"context"
	"errors"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

const (
	// batchesPerSecond is how many batches a move makes, if they are not full before.
	batchesPerSecond = 5
	// catchUp is how much time a move makes up for, after a batch that was late or while there was no leader. Then it runs a quarter faster.
	catchUp = 10 * time.Second
)

// scan finds the next devices of a move, in the order of the records.
type scan struct {
	selector *selector
	found    []fsm.DeviceKey // that the move takes and that had no turn yet
	after    fsm.DeviceKey   // where the search goes on
	turn     fsm.DeviceKey   // the last device that had its turn, as the tables say
	ended    bool
}

// fill finds devices until there are n, or no more. After a change of clusters or rules, or a batch of another leader, it begins again behind the last device
// that had its turn.
func (w *worker) fill(ctx context.Context, m *fsm.Move, n int) error {
	s := &w.scan
	if topo := w.tables.Topology(); s.selector == nil || s.turn != m.After || !sameChoice(s.selector.topo, topo, &m.Spec) {
		*s = scan{after: m.After, turn: m.After}
		if m.Reverting {
			s.selector = newReturns(w.tables, m)
		} else {
			var err error
			if s.selector, err = newSelector(ctx, w.tables, &m.Spec, false); err != nil {
				s.selector = nil
				return err
			}
			if s.selector.id = m.ID; m.Spec.Listed {
				s.selector.filter.Moved = m.ID
			}
		}
	}
	for len(s.found) < n && !s.ended && ctx.Err() == nil {
		page, next := w.tables.Devices(s.after, fsm.MaxBatch, s.selector.filter)
		for i := range page {
			if s.selector.judge(&page[i]) == taken {
				s.found = append(s.found, page[i].Key)
			}
		}
		s.after, s.ended = next, next == ""
	}
	return ctx.Err()
}

// sameChoice reports whether a selector of an earlier topology still holds.
func sameChoice(was, is *fsm.Topology, spec *fsm.MoveSpec) bool {
	if was == is {
		return true
	}
	for _, name := range []fsm.ClusterName{spec.From, spec.To} {
		if a, b := was.Cluster(name), is.Cluster(name); a != b && (a == nil || b == nil || a.Version != b.Version || a.NodesVersion != b.NodesVersion) {
			return false
		}
	}
	return was.Rules == is.Rules && was.Settings.Identity == is.Settings.Identity
}

// batch moves the next devices, but not more than most, and returns the time until the next batch.
func (w *worker) batch(ctx context.Context, m *fsm.Move, most int) time.Duration {
	want := min(most, max(1, int(m.Spec.Rate)/batchesPerSecond), fsm.MaxBatch)
	if err := w.fill(ctx, m, want); err != nil {
		if ctx.Err() != nil {
			return retryPause
		}
		return w.note(ctx, fsm.MoveStop, messageOf(err))
	}
	keys := w.scan.found[:min(want, len(w.scan.found))]
	if keys = keys[:fitting(keys)]; len(keys) == 0 {
		return w.finish(ctx, m)
	}
	live, n, wait := w.connected(ctx, m, keys)
	if keys = keys[:n]; n == 0 {
		return wait
	}
	now := time.Now()
	_, err := w.propose(ctx, &fsm.MoveDevices{Move: w.id, From: m.After, To: keys[n-1], Keys: keys, Live: live, Millis: now.UnixMilli()})
	if err != nil {
		w.scan = scan{} // perhaps it was applied all the same: the tables say where to go on
		switch fsm.CodeOf(err) {
		case fsm.CodeConflict:
			return minPause
		case fsm.CodeInUse:
			return w.note(ctx, fsm.MoveStop, messageOf(err))
		}
		if ctx.Err() == nil {
			w.log.Warn("devices could not be moved; trying again", "error", err)
		}
		return retryPause
	}
	if !m.Reverting && m.Spec.Close != fsm.CloseNextConnect {
		for i, key := range keys {
			if live[i/8]&(1<<(i%8)) != 0 {
				w.arrivals.early = append(w.arrivals.early, arrival{key: key, since: now})
			}
		}
	}
	w.scan.found, w.scan.turn = w.scan.found[n:], keys[n-1]
	takes := time.Duration(n) * time.Second / time.Duration(m.Spec.Rate)
	w.ideal = later(w.ideal, now.Add(-catchUp)).Add(takes)
	w.next = later(w.ideal, now.Add(takes*4/5))
	return max(time.Until(w.next), wait)
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// messageOf returns what a refusal says to people.
func messageOf(err error) string {
	var refused *fsm.Error
	if errors.As(err, &refused) {
		return refused.Message
	}
	return err.Error()
}

// connected finds out which devices are connected. n is how many of all may move now, because sessions are closed at the rate of the fleet; wait is how
// long to wait for the next one.
func (w *worker) connected(ctx context.Context, m *fsm.Move, keys []fsm.DeviceKey) (live []byte, n int, wait time.Duration) {
	states, _ := w.fleet.FindDevices(ctx, keys, 0) // the sessions of a gateway that does not answer are closed all the same
	live = make([]byte, (len(keys)+7)/8)
	count := 0
	for i := range states {
		if len(states[i].Places) > 0 {
			live[i/8] |= 1 << (i % 8)
			count++
		}
	}
	if m.Spec.Close == fsm.CloseNextConnect || count == 0 {
		return live, len(keys), 0
	}
	may, wait := w.live.take(time.Now(), w.tables.Topology().Settings.Closing.Rate(), count)
	for n = range keys {
		if live[n/8]&(1<<(n%8)) == 0 {
			continue
		}
		if may == 0 {
			return live, n, wait
		}
		may--
	}
	return live, len(keys), 0
}

// finish ends the move when all devices had their turn and those that were connected have arrived, or are known to be missing.
func (w *worker) finish(ctx context.Context, m *fsm.Move) time.Duration {
	if p := &m.Progress; w.arrivals.waiting() && p.Live > p.Arrived+p.Missing { // those that have arrived may wait for a look all the same
		return glance
	}
	w.log.Info("move finished")
	return w.note(ctx, fsm.MoveFinish, "")
}
