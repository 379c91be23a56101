//go:build linux

package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/test/chaos/history"
	"github.com/turnout-mqtt/turnout/test/linear"
)

// writers are the clients whose history must be linearizable. They use new records for each epoch, because the search for an order of the
// operations on one record grows faster than their number.
type writers struct {
	load    *load
	begin   int64 // of the history
	history *linear.History
	work    linear.Load
	epoch   int

	mu   sync.Mutex
	keys []string // of every epoch
	seen int      // operations that are written down
}

const recordsAtOnce = 6

func newWriters(l *load) *writers {
	urls := append(slices.Sorted(maps.Values(l.config.Gateways)), l.config.Admin)
	w := &writers{load: l, begin: history.Now(), history: linear.NewHistory()}
	w.work = linear.Load{
		Gateways: urls, Token: l.config.Token, Clusters: l.config.Values, Clients: l.config.Clients, Seed: l.config.Seed, Timeout: 2 * time.Second,
		Pause: 50 * time.Millisecond,
	}
	return w
}

// run works until ctx ends.
func (w *writers) run(ctx context.Context) {
	for ctx.Err() == nil {
		w.epoch++
		w.work.Keys = linear.Names(fmt.Sprintf("record-%d-", w.epoch), recordsAtOnce)
		w.mu.Lock()
		w.keys = append(w.keys, w.work.Keys...)
		w.mu.Unlock()
		epoch, cancel := context.WithTimeout(ctx, w.load.config.Epoch)
		if err := w.work.Run(epoch, w.history); err != nil {
			w.load.record.Add(history.Event{Kind: history.Operation, Text: err.Error()})
		}
		cancel()
		w.flush()
	}
}

// finish reads every record through every gateway.
func (w *writers) finish(ctx context.Context) error {
	w.work.Keys = w.keys
	err := w.work.ReadAll(ctx, w.history)
	w.flush()
	if err != nil {
		return fmt.Errorf("strong reads of all records through all gateways: %w", err)
	}
	return nil
}

// flush writes down what was not yet.
func (w *writers) flush() {
	w.mu.Lock()
	defer w.mu.Unlock()
	ops := w.history.Operations()
	for _, o := range ops[w.seen:] {
		w.load.record.Add(history.Event{Kind: history.Operation, At: w.begin + int64(o.Call), Operation: &o})
	}
	w.seen = len(ops)
}
