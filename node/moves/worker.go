package moves

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy"
)

const (
	// glance is how often a worker looks at everything but the next batch.
	glance   = time.Second
	minPause = time.Millisecond
	// retryPause is the pause after a command that failed.
	retryPause = 500 * time.Millisecond
	// downTime is how long the target may be without a node before the move stops. Meanwhile no device moves.
	downTime = 10 * time.Second
)

// A move stops itself if more than a twentieth of the devices that were connected do not arrive, and at least minMissing.
const minMissing = 20

// worker carries out one move. One goroutine has it.
type worker struct {
	*Moves
	id  fsm.MoveID
	log *slog.Logger

	version   uint64 // of the move that everything below belongs to
	scan      scan
	ideal     time.Time // when the next batch would be due if none had been late
	next      time.Time // when it comes
	lastBatch time.Time
	lookAt    time.Time // when the next look at the devices in flight is due
	overdueAt time.Time // the same for those that are overdue
	down      time.Time // since when the target has no node that is up; zero: it has one
	arrivals  arrivals
	targets   map[proxy.Place]*target
	full      *target // the next device waits for room there; may be nil
	tested    bool    // a device has arrived, or there is no connected one to test the target with
	inherited int     // failures under an earlier leader, if no device has arrived
	credit    int     // arrivals under an earlier leader, if all went to one target

	question *openQuestion // holds the move; may be nil
	mayGoOn  bool          // checkResume has passed
	warned   bool          // the log says that gateways did not answer
}

func adviseAfterStop(m *fsm.Move) string {
	if m.Reverting {
		return " Resume the revert when this is repaired"
	}
	return " Resume the move when this is repaired, or revert it"
}

// run works until ctx ends. Lead ends it with the move: if the worker went by itself, Lead might not notice, and a
// revert would find nobody. It counts arrivals in every state of the move.
func (w *worker) run(ctx context.Context) {
	for ctx.Err() == nil {
		all, wait := w.tables.Moves(), time.Minute
		if m := w.tables.Move(w.id); m != nil {
			if m.Version != w.version {
				w.loadMove(ctx, m)
			}
			w.checkArrivals(ctx, m)
		}
		switch m := w.tables.Move(w.id); { // with those that arrived
		case m == nil, m.Version != w.version:
		case m.State == fsm.MoveRunning:
			wait = min(glance, w.takeStep(ctx, m))
		case m.State == fsm.MoveListing && time.Since(time.UnixMilli(m.Started)) > listTime:
			w.note(ctx, fsm.MoveCancel, "its list of devices was not completed; start it again")
		}
		if len(w.arrivals.inFlight) > 0 {
			wait = min(wait, time.Until(w.lookAt))
		} else if len(w.arrivals.overdue) > 0 {
			wait = min(wait, time.Until(w.overdueAt))
		}
		bounded, cancel := context.WithTimeout(ctx, max(wait, minPause))
		_, _ = w.tables.WaitMoves(bounded, all) // whatever changed, the loop looks anew
		cancel()
	}
}

// loadMove starts again from what the tables say, in a new term or after a change of the move.
func (w *worker) loadMove(ctx context.Context, m *fsm.Move) {
	now, changed := time.Now(), w.version != 0
	*w = worker{
		Moves: w.Moves, id: w.id, log: w.log, version: m.Version, lastBatch: now, ideal: time.UnixMilli(m.Last),
		arrivals: arrivals{causes: map[string]int{}}, targets: map[proxy.Place]*target{},
	}
	if w.ideal.After(now) { // by the clock of another gateway
		w.ideal = now
	}
	arrived, failed := countSinceResume(m)
	if changed && arrived > 0 { // an operator may have ended a long wait: test the target again
		arrived, failed = 0, 0
	}
	if w.tested = arrived > 0; !w.tested {
		w.inherited = failed
	} else if failed == 0 && !m.Spec.Rebalance && (!m.Reverting || m.Spec.From != "") {
		w.credit = min(arrived, maxCredit)
	}
	w.recallArrivals(ctx, m)
	if m.State != fsm.MoveRunning {
		return
	}
	w.log.Info("move runs", "reverting", m.Reverting, "moved", m.Progress.Moved, "of", m.Progress.Total)
}

// takeStep does what is due, and returns after how long there is more.
func (w *worker) takeStep(ctx context.Context, m *fsm.Move) time.Duration {
	now := time.Now()
	if reason := w.findStopReason(m, now); reason != "" {
		return w.stopMove(ctx, reason)
	}
	if !w.down.IsZero() {
		return glance
	}
	if wait := w.awaitGateways(ctx, m, now); wait > 0 {
		return wait
	}
	if !w.mayGoOn {
		return w.checkResume(ctx, m)
	}
	if wait := w.awaitApplications(ctx, m, now); wait > 0 {
		return wait
	}
	most := min(max(1, int(m.Spec.Rate)/batchesPerSecond), fsm.MaxBatch)
	if !m.Reverting {
		wait, left := w.waits(ctx, m, now)
		if wait > 0 {
			w.distrustTargets()
			return wait
		}
		most = min(most, left)
	}
	if wait := w.next.Sub(now); wait > 0 {
		return wait
	}
	if w.full != nil && w.full.countRoom() <= 0 {
		return glance
	}
	if w.full = nil; !w.tested && w.closesSessions(m) {
		return w.sendCanaries(ctx, m, most)
	}
	return w.moveBatch(ctx, m, most)
}

// distrustTargets has the targets tested again after a wait.
func (w *worker) distrustTargets() {
	w.tested, w.credit = false, 0 // the target may break meanwhile
	for _, t := range w.targets {
		t.limit, t.failing = firstInFlight, time.Time{}
	}
}

// stopMove stops the move, unless an operator has just changed it.
func (w *worker) stopMove(ctx context.Context, reason string) time.Duration {
	w.log.Warn("move stopped", "reason", reason)
	return w.note(ctx, fsm.MoveStop, reason)
}

func (w *worker) stopAfter(ctx context.Context, err error) time.Duration {
	if ctx.Err() != nil {
		return retryPause
	}
	return w.stopMove(ctx, messageOf(err))
}

// findStopReason says why the move must stop, in words for people.
func (w *worker) findStopReason(m *fsm.Move, now time.Time) string {
	name := m.Spec.To
	if m.Reverting {
		name = m.Spec.From // of a list it may be empty, and then each device has its own
	}
	if c := w.tables.Topology().Cluster(name); name != "" {
		switch {
		case c == nil:
			return fmt.Sprintf("cluster %s does not exist any more", name)
		case c.OnStandby:
			return fmt.Sprintf("no node of cluster %s answers, and its devices go to its standby %s; resume the move when the cluster is back, or revert it", name, c.Spec.Standby)
		case c.NodesTaking() > 0:
			w.down = time.Time{}
		case w.down.IsZero():
			w.down = now
		case now.Sub(w.down) >= downTime:
			return fmt.Sprintf("no node of cluster %s is up and takes devices; resume the move when one does, or revert it", name)
		}
	}
	if w.arrivals.throttled >= minMissing {
		return "the target refuses devices because more of them connect than its connects_per_second or " +
			"node_connects_per_second allow; raise the limit or move fewer devices a second, then resume the move"
	}
	if arrived, failed := countSinceResume(m); failed >= minMissing && failed*20 > failed+arrived {
		where := "their former clusters"
		if name != "" {
			where = "cluster " + string(name)
		}
		return fmt.Sprintf("%d of %d disconnected devices did not arrive at %s.%s%s",
			failed, failed+arrived, where, w.arrivals.describeCause(), adviseAfterStop(m))
	}
	for _, t := range w.targets {
		switch topo := w.tables.Topology(); {
		case t.failures >= minMissing:
			return fmt.Sprintf("the last %d disconnected devices did not arrive at %s.%s%s",
				t.failures, describePlace(topo, t.place), w.arrivals.describeCause(), adviseAfterStop(m))
		case !t.failing.IsZero() && now.Sub(t.failing) >= downTime:
			return describePlace(topo, t.place) + " does not answer on its MQTT port." + adviseAfterStop(m)
		}
	}
	return ""
}

// waits returns how long the move must wait, for its window or after a wave, or else how many devices may move at once.
func (w *worker) waits(ctx context.Context, m *fsm.Move, now time.Time) (wait time.Duration, most int) {
	if m.Until != 0 {
		if left := time.UnixMilli(m.Until).Sub(now); left > 0 {
			return left, 0
		}
		return w.change(ctx, &fsm.ChangeMove{Move: w.id, Action: fsm.MoveGoOn, Millis: now.UnixMilli()}), 0
	}
	if opens := opening(m.Spec.Window, now); !opens.IsZero() {
		return w.change(ctx, &fsm.ChangeMove{Move: w.id, Action: fsm.MoveWait, Millis: now.UnixMilli(), Until: opens.UnixMilli(), Reason: outside(opens)}), 0
	}
	if int(m.Wave) >= len(m.Spec.Waves) {
		return 0, fsm.MaxBatch
	}
	wave := m.Spec.Waves[m.Wave]
	end := (uint64(m.Progress.Total)*uint64(wave.Share) + fsm.ShareWhole - 1) / fsm.ShareWhole
	if left := int(end) - int(m.Progress.Moved) - int(m.Progress.Skipped); left > 0 {
		return 0, left
	}
	until := now.Add(time.Duration(wave.Wait) * time.Second).UTC()
	return w.change(ctx, &fsm.ChangeMove{
		Move: w.id, Action: fsm.MoveWait, Millis: now.UnixMilli(), Until: until.UnixMilli(), Wave: m.Wave + 1,
		Reason: fmt.Sprintf("wave %d of %d is over; it goes on at %s UTC", m.Wave+1, len(m.Spec.Waves), until.Format("15:04:05")),
	}), 0
}

// opening returns when a window opens. The zero time: it is open, or there is none.
func opening(window string, now time.Time) time.Time {
	utc := now.UTC()
	w, err := fsm.ParseWindow(window)
	if err != nil {
		return time.Time{}
	}
	if minutes := w.Wait(60*utc.Hour() + utc.Minute()); minutes > 0 {
		return utc.Truncate(time.Minute).Add(time.Duration(minutes) * time.Minute)
	}
	return time.Time{}
}

// outside says why a move waits for its window.
func outside(opens time.Time) string {
	return "outside its window, which opens at " + opens.Format("15:04") + " UTC"
}

// note has the tables know what the move does by itself.
func (w *worker) note(ctx context.Context, action fsm.MoveAction, reason string) time.Duration {
	return w.change(ctx, &fsm.ChangeMove{
		Move: w.id, Action: action, Millis: time.Now().UnixMilli(), Reason: reason, IfVersion: new(w.version),
	})
}

// change proposes a change and returns the pause after it, which is not 0.
func (w *worker) change(ctx context.Context, c *fsm.ChangeMove) time.Duration {
	if _, err := w.propose(ctx, c); err != nil && ctx.Err() == nil && fsm.CodeOf(err) != fsm.CodeConflict {
		w.log.Warn("state of a move could not be written; trying again", "error", err)
		return retryPause
	}
	return minPause
}
