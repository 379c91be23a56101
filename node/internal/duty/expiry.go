package duty

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

// Times and sizes of expiry.
const (
	dayLength    = 24 * time.Hour // the minimum length of a replicated day
	advanceRetry = time.Minute
	sweepEvery   = time.Hour
	sweepScan    = 100_000                // the most keys that one scan of the tables returns
	sweepKeys    = 500                    // keys per command, which keeps it below 128 KiB
	sweepPause   = 100 * time.Millisecond // between two commands
)

// Expiry advances the replicated day, and removes bindings that no session has confirmed for the configured number of
// days. The leader starts a new day after it has seen the current one for 24 hours on its monotonic clock, as leader or
// as follower. If it did not see the day begin, it counts from its own start. So restarts can make a day longer but
// never shorter, and the wall clock has no effect.
type Expiry struct {
	tables   *fsm.Tables
	proposer Proposer
	log      *slog.Logger
	expired  prometheus.Counter
	elapsed  func() time.Duration // monotonic, since the start of this gateway

	mu    sync.Mutex
	day   fsm.Day
	since time.Duration // when this gateway first saw day
}

// NewExpiry registers the metrics and starts to measure the current day.
func NewExpiry(t *fsm.Tables, p Proposer, log *slog.Logger, r prometheus.Registerer) (*Expiry, error) {
	start := time.Now() // time.Since uses the monotonic clock
	e := &Expiry{
		tables: t, proposer: p, log: log, day: t.Topology().Day, elapsed: func() time.Duration { return time.Since(start) },
		expired: prometheus.NewCounter(prometheus.CounterOpts{
			Namespace: "turnout", Name: "expired_bindings_total",
			Help: "Bindings that this gateway deleted as leader because no connection had confirmed them.",
		}),
	}
	day := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: "turnout", Name: "day", Help: "The replicated day that expiry uses.",
	}, func() float64 { return float64(t.Topology().Day) })
	for _, c := range []prometheus.Collector{e.expired, day} {
		if err := r.Register(c); err != nil {
			return nil, fmt.Errorf("register metrics: %w", err)
		}
	}
	return e, nil
}

// measureDayAge returns how long this gateway has seen the day. The first call for a day starts the measurement.
func (e *Expiry) measureDayAge(day fsm.Day) time.Duration {
	e.mu.Lock()
	defer e.mu.Unlock()
	now := e.elapsed()
	if day != e.day {
		e.day, e.since = day, now
	}
	return now - e.since
}

// WatchDays notes when each day begins, until ctx ends. Every gateway runs it, because any may become the leader.
func (e *Expiry) WatchDays(ctx context.Context) {
	var topo *fsm.Topology
	for {
		next, err := e.tables.WaitTopology(ctx, topo)
		if err != nil {
			return
		}
		topo = next
		e.measureDayAge(topo.Day)
	}
}

// Lead advances the day when that is due. It removes expired bindings at the start of each day and every hour.
func (e *Expiry) Lead(ctx context.Context) {
	swept, sweepAt := e.tables.Topology().Day, e.elapsed()+sweepEvery
	for ctx.Err() == nil {
		topo := e.tables.Topology()
		wait := dayLength - e.measureDayAge(topo.Day)
		if wait <= 0 {
			if e.advanceDay(ctx, topo.Day) {
				continue
			}
			wait = advanceRetry
		}
		if topo.Day != swept || e.elapsed() >= sweepAt {
			e.removeExpired(ctx)
			swept, sweepAt = topo.Day, e.elapsed()+sweepEvery
		}
		e.waitForChange(ctx, topo, min(wait, sweepAt-e.elapsed()))
	}
}

// waitForChange waits until the topology differs from seen, but no longer than limit.
func (e *Expiry) waitForChange(ctx context.Context, seen *fsm.Topology, limit time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	_, _ = e.tables.WaitTopology(ctx, seen) // the caller checks again, also after a timeout
}

// advanceDay starts the day after from. The day advances only once, even if another leader proposes the same.
func (e *Expiry) advanceDay(ctx context.Context, from fsm.Day) bool {
	if _, err := proposeWithTimeout(ctx, e.proposer, &fsm.AdvanceDay{From: from}); err != nil {
		e.log.Warn("the next replicated day could not be started; trying again", "error", err)
		return false
	}
	e.log.Info("replicated day started", "day", int(e.tables.Topology().Day))
	return true
}

// removeExpired removes expired bindings up to the daily cap. After an error, the next sweep continues.
func (e *Expiry) removeExpired(ctx context.Context) {
	gone := 0
	for ctx.Err() == nil {
		keys, room := e.tables.Expired(sweepScan)
		n, err := e.removeInBatches(ctx, keys)
		gone += n
		if err != nil {
			e.log.Warn("bindings could not be removed; trying again later", "error", err)
		}
		if n == 0 || err != nil {
			if gone > 0 {
				e.log.Info("bindings expired", "bindings", gone, "left_today", room)
			}
			return
		}
	}
}

// removeInBatches proposes the removal of keys, and returns how many bindings were removed.
func (e *Expiry) removeInBatches(ctx context.Context, keys []fsm.DeviceKey) (gone int, err error) {
	for len(keys) > 0 {
		n := min(len(keys), sweepKeys)
		res, err := proposeWithTimeout(ctx, e.proposer, &fsm.Expire{Keys: keys[:n]})
		if err != nil {
			return gone, err
		}
		gone += res.Touched
		e.expired.Add(float64(res.Touched))
		keys = keys[n:]
		if !sleep.For(ctx, sweepPause) {
			return gone, ctx.Err()
		}
	}
	return gone, nil
}
