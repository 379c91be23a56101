package moves

import (
	"context"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/fleet"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

// sendCanaries moves connected devices ahead of their turn until one has arrived. A probe cannot show that the target
// accepts the devices' credentials, and an offline device would find out when nobody is watching. It returns the time
// until the next step.
func (w *worker) sendCanaries(ctx context.Context, m *fsm.Move, most int) time.Duration {
	s := &w.scan
	if err := w.fillScan(ctx, m, s.searched+fsm.MaxBatch); err != nil {
		return w.stopAfter(ctx, err)
	}
	keys := s.found[s.searched:]
	if len(keys) == 0 || s.searched >= maxAsked {
		return w.awaitCanaries(ctx, m)
	}
	b := w.chooseBatch(ctx, m, keys[:fitting(keys)], most, true)
	if len(b.keys) > 0 {
		if pause := w.commitBatch(ctx, m, b, m.After); pause > 0 {
			return pause
		}
		s.found = slices.DeleteFunc(s.found, func(key fsm.DeviceKey) bool { return slices.Contains(b.keys, key) })
	}
	s.searched += b.used - len(b.keys)
	return b.wait
}

// awaitCanaries decides how to go on when there are no more connected devices to try.
func (w *worker) awaitCanaries(ctx context.Context, m *fsm.Move) time.Duration {
	switch a := &w.arrivals; {
	case len(a.inFlight) > 0:
		return glance
	case a.rejected > 0 && countArrivals(m, &m.Progress).arrived == 0:
		return w.stopMove(ctx, "none of the disconnected devices has arrived."+a.describeCause()+adviseAfterStop(m))
	}
	w.tested = true
	return 0
}

// checkResume stops a move that was resumed too early: no device has ever arrived, and the target goes on refusing
// those that are missing. It watches them for a moment, so that no further devices have to find that out. It returns
// the time until the next step.
func (w *worker) checkResume(ctx context.Context, m *fsm.Move) time.Duration {
	if c := countArrivals(m, &m.Progress); c.arrived > 0 || c.missing < minMissing {
		w.mayGoOn = true
		return 0
	}
	sleep.For(ctx, firstLook)
	keys := collectKeys(w.arrivals.overdue)
	keys = keys[:fitting(keys)]
	states, _ := w.fleet.FindDevices(ctx, keys, firstLook)
	switch {
	case slices.ContainsFunc(states, func(s fleet.DeviceState) bool { return len(s.Places) > 0 }):
	case slices.ContainsFunc(states, func(s fleet.DeviceState) bool { return s.Refused != "" }):
		return w.stopMove(ctx, "no device has arrived, and those that are missing are still refused."+adviseAfterStop(m))
	case slices.ContainsFunc(states, isUnsure): // the silent gateway may have seen the refusals
		w.noteOpenQuestion(keys)
		return 0
	}
	w.mayGoOn = true
	return 0
}
