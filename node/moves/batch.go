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
	// maxLateness is how late a batch may be without delaying the next one. Asking the gateways takes time.
	maxLateness = 100 * time.Millisecond
)

// scan finds the next devices of a move, in the order of the records.
type scan struct {
	selector *selector
	found    []fsm.DeviceKey // that the move takes and that had no turn yet
	after    fsm.DeviceKey   // where the search goes on
	turn     fsm.DeviceKey   // the last device that had its turn, as the tables say
	ended    bool
	searched int // how many of found were no canaries
}

// fillScan finds devices until there are n, or no more. After a change of clusters or rules, or a batch of another leader, it begins again behind the last device
// that had its turn.
func (w *worker) fillScan(ctx context.Context, m *fsm.Move, n int) error {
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

// batch is the next devices to move.
type batch struct {
	keys      []fsm.DeviceKey
	live      []byte // as in fsm.MoveDevices
	connected []arrival
	silent    []fsm.GatewayID // did not answer, and seem to have stopped
	used      int             // how many of the offered devices it has dealt with
	wait      time.Duration   // until the next one may move
}

// moveBatch moves the next devices, but not more than most, and returns the time until the next step.
func (w *worker) moveBatch(ctx context.Context, m *fsm.Move, most int) time.Duration {
	if err := w.fillScan(ctx, m, most); err != nil {
		return w.stopAfter(ctx, err)
	}
	keys := w.scan.found[:min(most, len(w.scan.found))]
	if len(keys) == 0 {
		return w.finishMove(ctx)
	}
	b := w.chooseBatch(ctx, m, keys[:fitting(keys)], most, false)
	if len(b.keys) > 0 {
		if pause := w.commitBatch(ctx, m, b, keys[b.used-1]); pause > 0 {
			return pause
		}
	}
	w.scan.found, w.scan.searched = w.scan.found[b.used:], 0
	if b.wait > 0 { // at a high closing rate, the next batch would have only a few devices
		w.next = later(w.next, time.Now().Add(quickLook))
	}
	return b.wait
}

// chooseBatch goes through devices until it has most of them or one has to wait: for its target, for room among the
// devices in flight, or for the close rate. It passes over those that must stay.
func (w *worker) chooseBatch(ctx context.Context, m *fsm.Move, keys []fsm.DeviceKey, most int, onlyConnected bool) *batch {
	states, silent := w.fleet.FindDevices(ctx, keys, 0) // the sessions of a gateway that has stopped are gone
	b, s := &batch{live: make([]byte, (len(keys)+7)/8), silent: silent}, w.scan.selector
	closes, chosen := w.closesSessions(m), map[*target]int{}
	for ; b.used < len(keys) && len(b.keys) < most; b.used++ {
		key, state := keys[b.used], &states[b.used]
		connected := len(state.Places) > 0
		if state.Unsure {
			w.noteOpenQuestion(keys[b.used:])
			b.wait = quickLook // awaitGateways pauses if the gateway stays silent
			break
		}
		if onlyConnected && !connected {
			continue
		}
		d, _ := w.tables.Device(key)
		place := s.findDestination(&d)
		if s.mustStay(&d, state, place) {
			continue
		}
		to := w.findTarget(place)
		if !w.probeTarget(ctx, to) {
			b.wait = glance
			break
		}
		if connected && closes {
			if chosen[to]++; chosen[to] > to.countRoom() {
				w.full = to
				break
			}
			if got, wait := w.live.take(time.Now(), w.tables.Topology().Settings.Closing.Rate(), 1); got == 0 {
				b.wait = wait
				break
			}
		}
		if connected {
			b.live[len(b.keys)/8] |= 1 << (len(b.keys) % 8)
			b.connected = append(b.connected, arrival{key: key, to: to})
		}
		b.keys = append(b.keys, key)
	}
	return b
}

func (w *worker) canTrack() bool { return w.tables.Topology().Features >= fsm.FeaturesFourth }

// closesSessions reports whether a change of their record disconnects devices.
func (w *worker) closesSessions(m *fsm.Move) bool {
	return m.Spec.Close != fsm.CloseNextConnect && (!m.Reverting || !m.Spec.Rebalance || w.canTrack())
}

// commitBatch changes the records. turn is the last device that has then had its turn. It returns 0, or the pause after
// a failure.
func (w *worker) commitBatch(ctx context.Context, m *fsm.Move, b *batch, turn fsm.DeviceKey) time.Duration {
	now, closes, track := time.Now(), w.closesSessions(m), w.canTrack()
	partial := len(b.silent) > 0 && len(b.connected) < len(b.keys)
	if partial && !w.warned {
		w.warned = true
		w.log.Warn("devices count as offline although gateways did not answer", "gateways", b.silent)
	}
	_, err := w.propose(ctx, &fsm.MoveDevices{
		Move: w.id, From: m.After, To: turn, Keys: b.keys, Live: b.live, Millis: now.UnixMilli(), Track: track,
		Partial: partial && w.tables.Topology().Features >= fsm.Level7,
	})
	if err != nil {
		if fsm.CodeOf(err) == fsm.CodeInUse {
			return w.stopAfter(ctx, err)
		}
		w.version = 0 // perhaps it was applied all the same: the tables say where to go on
		if fsm.CodeOf(err) == fsm.CodeConflict {
			return minPause
		}
		if ctx.Err() == nil {
			w.log.Warn("devices could not be moved; trying again", "error", err)
		}
		return retryPause
	}
	for _, a := range b.connected {
		a.since, a.marked = now, track || !m.Reverting
		w.arrivals.expectDevice(a, closes)
	}
	if w.scan.turn, w.lastBatch = turn, now; w.lookAt.Sub(now) > quickLook {
		w.lookAt = now.Add(quickLook)
	}
	takes := time.Duration(len(b.keys)) * time.Second / time.Duration(m.Spec.Rate)
	w.ideal = later(w.ideal, now.Add(-catchUp)).Add(takes)
	w.next = later(w.ideal, later(w.next, now.Add(-min(maxLateness, takes/2))).Add(takes*4/5))
	return 0
}

// finishMove ends a move whose devices all had their turn, once none is in flight.
func (w *worker) finishMove(ctx context.Context) time.Duration {
	if len(w.arrivals.inFlight) > 0 {
		return glance
	}
	w.log.Info("move finished")
	return w.note(ctx, fsm.MoveFinish, "")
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
