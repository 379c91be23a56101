package proxy

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/budget"
	"github.com/turnout-mqtt/turnout/proxy/route"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// What became of a confirmation, as metrics show it, besides recordFull, recordFailed and recordUnknown.
const (
	seenConfirmed = "confirmed"
	seenUnchanged = "unchanged" // already confirmed on this day, or the binding is gone
)

func seenResults() []string {
	return []string{seenConfirmed, seenUnchanged, recordFull, recordFailed, recordUnknown}
}

// seenWindow is the time over which the sessions that outlast a day are confirmed. A day has at least 24 hours, so even a binding that expires after
// one day leaves time to repeat a lost confirmation. Ten million devices are 463 records a second.
const seenWindow = 6 * time.Hour

// seenWorkers is how many batches of confirmations are written at the same time.
const seenWorkers = 1

// seenWriter confirms the bindings of connected devices, so that they do not expire. A binding is confirmed at most once on each day of the tables:
// at the device's first CONNECT of the day, or, for a session that outlasts a day, in the first hours of the next one. Losing a confirmation is
// harmless, since the next day brings another.
type seenWriter struct {
	batchWriter
	tables   *fsm.Tables
	sessions *session.Table
	window   time.Duration // seenWindow
}

func newSeenWriter(t *fsm.Tables, sessions *session.Table, p Proposer, log *slog.Logger, results *prometheus.CounterVec) *seenWriter {
	w := &seenWriter{newBatchWriter("confirmations of bindings", p, log, results, seenWorkers), t, sessions, seenWindow}
	w.command = func(b []record) fsm.Command {
		keys := make([]fsm.DeviceKey, len(b))
		for i := range b {
			keys[i] = b[i].Key
		}
		return &fsm.Seen{Keys: keys}
	}
	w.count = func(records int, res fsm.Result) {
		results.WithLabelValues(seenConfirmed).Add(float64(res.Touched))
		results.WithLabelValues(seenUnchanged).Add(float64(records - res.Touched))
	}
	return w
}

// enqueue confirms the binding of a device. It never blocks.
func (w *seenWriter) enqueue(key fsm.DeviceKey) { w.add(record{Binding: fsm.Binding{Key: key}}) }

// follow confirms the live sessions each time that a day begins, until ctx ends.
func (w *seenWriter) follow(ctx context.Context) {
	topo := w.tables.Topology()
	for day := topo.Day; ; day = topo.Day {
		for topo.Day == day {
			var err error
			if topo, err = w.tables.WaitTopology(ctx, topo); err != nil {
				return
			}
		}
		w.walk(ctx, topo.Day)
	}
}

// walk confirms the live sessions, spread evenly over the window. It begins after a random time, so that the gateways do not write at the same time,
// and ends early when the next day begins. Sessions that begin meanwhile were confirmed at their CONNECT.
func (w *seenWriter) walk(ctx context.Context, day fsm.Day) {
	steps := w.sessions.Len()/session.ScanBatch + 2
	pause, perStep := w.window/time.Duration(steps), w.sessions.Len()/steps+1
	wait, count := rand.N(pause+1), 0
	for s := range w.sessions.Scan(0, false) {
		stepBegins := count%perStep == 0 && count/perStep < steps // new sessions do not stretch the window
		if stepBegins && (!budget.Sleep(ctx, wait) || w.tables.Topology().Day != day) {
			return
		}
		wait, count = pause, count+1
		d, _ := w.tables.Device(s.Key)
		topo := w.tables.Topology()
		if topo.Narrow(&d, s.Tenant); route.NeedsConfirmation(topo, &d) {
			w.enqueue(s.Key)
		}
	}
}
