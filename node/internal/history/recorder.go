// Package history remembers what was wrong: alarms, the states of broker nodes, lost gateways and times without a leader.
//
// It does not use Raft, which could not record a lost quorum. Each gateway samples its own view every second
// (observer.go) into a bounded journal (journal.go), and saves that in its data directory (store.go). It also copies the
// journals of two other gateways, so that they outlive their hosts. A question gathers all journals (calls.go) and
// merges them (merge.go).
//
// Samples and answers use only memory, so a disk that hangs or is full stops neither.
package history

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

// Options are what a Recorder is made of. All are required.
type Options struct {
	DataDir  string
	Gateways *rpc.Gateways
	Mux      rpc.Mux
	ReadView func() View
	Active   func() bool // false while another process of an upgrade has the data directory
	Logger   *slog.Logger
}

// Recorder keeps the journal of this gateway. It implements api.AlarmHistory.
type Recorder struct {
	opts    Options
	loaded  chan struct{}      // closed after the files were read and the first sample was taken
	flushes chan chan struct{} // asks KeepSaved to save now, and to close the channel afterwards

	mu       sync.Mutex
	own      journal
	observer observer
	copies   [maxCopies]*journal // of other gateways, nil for a free slot; replaced, never changed
	stalled  bool                // the disk is slow or hangs
	unsaved  bool                // the last write failed
}

// New returns a Recorder, and adds its call to o.Mux.
func New(o Options) *Recorder {
	r := &Recorder{opts: o, loaded: make(chan struct{}), flushes: make(chan chan struct{})}
	journalCall.Serve(o.Mux, r.answerJournal)
	return r
}

// Run reads the saved journals. Then it takes samples and copies until ctx ends. It writes no file.
func (r *Recorder) Run(ctx context.Context) {
	r.loadJournals()
	r.takeSample(ctx)
	close(r.loaded)
	var copying sync.WaitGroup
	defer copying.Wait()
	copying.Go(func() { r.copyNeighbours(ctx) })
	for sleep.Round(ctx, time.Second) {
		r.takeSample(ctx)
	}
}

func (r *Recorder) takeSample(ctx context.Context) {
	v := r.opts.ReadView()
	r.mu.Lock()
	defer r.mu.Unlock()
	if ctx.Err() != nil || !r.opts.Active() { // parts that stop clear their alarms
		r.observer = observer{}
		return
	}
	r.stalled = v.hasAlarm("disk_slow", "disk_hung")
	r.observer.recordView(&r.own, time.Now().UnixMilli(), &v)
}
