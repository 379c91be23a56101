package proxy

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/fsm"
)

// scriptedProposer answers each Propose by its script.
type scriptedProposer struct {
	mu      sync.Mutex
	batches []*fsm.Bind
	answer  func(call int, b *fsm.Bind) (fsm.Result, error)
}

func (p *scriptedProposer) Propose(_ context.Context, cmd fsm.Command) (fsm.Result, error) {
	b := cmd.(*fsm.Bind)
	p.mu.Lock()
	p.batches = append(p.batches, b)
	n := len(p.batches)
	p.mu.Unlock()
	return p.answer(n, b)
}

func (p *scriptedProposer) calls() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.batches)
}

// writing is a running binding writer.
func writing(t *testing.T, p Proposer) (w *bindingWriter, stop func(), count func(string) int) {
	w, start, count := waiting(t, p)
	return w, start(), count
}

// waiting is a binding writer that runs from start on until stop, or until the end of the test.
func waiting(t *testing.T, p Proposer) (w *bindingWriter, start func() (stop func()), count func(string) int) {
	m, err := NewMetrics(nil)
	if err != nil {
		t.Fatal(err)
	}
	w = newBindingWriter(p, discardLog(), m.bindings)
	w.pause = time.Millisecond
	start = func() func() {
		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan struct{})
		go func() { w.run(ctx); close(done) }()
		stop := sync.OnceFunc(func() { cancel(); <-done })
		t.Cleanup(stop)
		return stop
	}
	reg := prometheus.NewRegistry()
	reg.MustRegister(m.bindings)
	return w, start, func(result string) int {
		x := testGateway{t: t, reg: reg}
		return int(x.metric("turnout_bindings_total", "result", result))
	}
}

func TestBindingsAreBatched(t *testing.T) {
	p := &scriptedProposer{answer: func(_ int, b *fsm.Bind) (fsm.Result, error) {
		n := len(b.Bindings)
		return fsm.Result{Bind: fsm.Outcome{Created: n}}, nil
	}}
	w, start, count := waiting(t, p)
	const n = 5000
	for i := range n { // all of it before the writer runs, so that both of a device are in the queue
		w.enqueue(fsm.DeviceKey(fmt.Sprint(i)), Place{Cluster: 1, Node: 1})
		w.enqueue(fsm.DeviceKey(fmt.Sprint(i)), Place{Cluster: 1, Node: 2})
	}
	start()
	eventually(t, "all written", func() bool { return w.depth() == 0 && count(bindingCreated) >= n })
	p.mu.Lock()
	defer p.mu.Unlock()
	seen := map[fsm.DeviceKey]fsm.NodeID{}
	for _, b := range p.batches {
		if len(b.Bindings) > batchRecords {
			t.Errorf("a batch of %d", len(b.Bindings))
		}
		for _, x := range b.Bindings {
			seen[x.Key] = x.Node
		}
		if _, err := fsm.Encode(b); err != nil {
			t.Errorf("batch: %v", err)
		}
	}
	if len(seen) != n || len(p.batches) > n/100 {
		t.Errorf("%d devices in %d batches", len(seen), len(p.batches))
	}
	for key, node := range seen {
		if node != 2 {
			t.Fatalf("%s is bound to the earlier of two places", key)
		}
	}
}

func TestLastBindingsOfABurstAreWritten(t *testing.T) {
	p := &scriptedProposer{answer: func(_ int, b *fsm.Bind) (fsm.Result, error) {
		return fsm.Result{Bind: fsm.Outcome{Created: len(b.Bindings)}}, nil
	}}
	m, err := NewMetrics(nil)
	if err != nil {
		t.Fatal(err)
	}
	w := newBindingWriter(p, discardLog(), m.bindings)
	for i := range batchRecords + 10 { // all of it before the writer runs: one announcement for two batches
		w.enqueue(fsm.DeviceKey(fmt.Sprint(i)), Place{Cluster: 1, Node: 1})
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { w.run(ctx); close(done) }()
	eventually(t, "both batches", func() bool { return p.calls() == 2 })
	cancel()
	<-done
}

func TestBindingFailures(t *testing.T) {
	t.Parallel()
	noLeader := fsm.NewError(fsm.CodeNoLeader, "", "no leader")
	for _, tc := range []struct {
		name   string
		answer func(call int) error
		calls  int
		result string
	}{
		{"not proposed, then written", func(call int) error {
			if call < 3 {
				return fmt.Errorf("propose: %w", noLeader)
			}
			return nil
		}, 3, bindingCreated},
		{"no leader for long", func(call int) error {
			if call <= 5*batchTries {
				return noLeader
			}
			return nil
		}, 5*batchTries + 1, bindingCreated},
		{"leader lost, then written", func(call int) error {
			if call == 1 {
				return fsm.NewError(fsm.CodeUnknown, "", "leader lost")
			}
			return nil
		}, 2, bindingCreated},
		{"outcome unknown", func(int) error { return fsm.NewError(fsm.CodeUnknown, "", "leader lost") }, batchTries, recordUnknown},
		{"deadline", func(int) error { return context.DeadlineExceeded }, batchTries, recordUnknown},
		{"applied, not here yet", func(int) error { return fsm.NewError(fsm.CodeTimeout, "", "late") }, 1, bindingCreated},
		{"refused", func(int) error { return fsm.NewError(fsm.CodeInvalid, "key", "bad") }, 1, recordFailed},
	} {
		t.Run(tc.name, func(t *testing.T) {
			p := &scriptedProposer{answer: func(call int, b *fsm.Bind) (fsm.Result, error) {
				err := tc.answer(call)
				if err != nil && !errors.Is(err, fsm.ErrTimeout) {
					return fsm.Result{}, err
				}
				return fsm.Result{Bind: fsm.Outcome{Created: len(b.Bindings)}}, err
			}}
			w, _, count := writing(t, p)
			w.enqueue("a", Place{Cluster: 1, Node: 1})
			eventually(t, tc.result, func() bool { return count(tc.result) == 1 })
			if p.calls() != tc.calls {
				t.Errorf("%d calls, want %d", p.calls(), tc.calls)
			}
		})
	}
}

func TestBindingQueueIsBounded(t *testing.T) {
	hold := make(chan struct{})
	p := &scriptedProposer{answer: func(_ int, b *fsm.Bind) (fsm.Result, error) {
		<-hold
		return fsm.Result{Bind: fsm.Outcome{Kept: len(b.Bindings)}}, nil
	}}
	w, _, count := writing(t, p)
	for i := range bindingWorkers {
		w.enqueue(fsm.DeviceKey(fmt.Sprint("in flight ", i)), Place{Cluster: 1, Node: 1})
		eventually(t, "a flight to be stuck", func() bool { return p.calls() == i+1 })
	}
	for i := range bindingQueue + 7 {
		w.enqueue(fsm.DeviceKey(fmt.Sprint(i)), Place{Cluster: 1, Node: 1})
	}
	if w.depth() != bindingQueue || count(recordFull) != 7 {
		t.Errorf("%d queued, %d dropped", w.depth(), count(recordFull))
	}
	w.enqueue("0", Place{Cluster: 1, Node: 2}) // known to the queue: no room needed
	if count(recordFull) != 7 {
		t.Error("a device in the queue was dropped")
	}
	close(hold)
	eventually(t, "all written", func() bool { return count(bindingKept) == bindingQueue+bindingWorkers })
}

func TestBindingsAreFlushedAtTheEnd(t *testing.T) {
	p := &scriptedProposer{answer: func(_ int, b *fsm.Bind) (fsm.Result, error) {
		return fsm.Result{Bind: fsm.Outcome{Created: len(b.Bindings)}}, nil
	}}
	w, stop, count := writing(t, p)
	w.enqueue("a", Place{Cluster: 1, Node: 1})
	stop()
	if count(bindingCreated) != 1 {
		t.Error("lost at shutdown")
	}
	w, stop, count = writing(t, &scriptedProposer{answer: func(int, *fsm.Bind) (fsm.Result, error) { return fsm.Result{}, errors.New("gone") }})
	w.enqueue("a", Place{Cluster: 1, Node: 1})
	stop()
	if count(recordUnknown) != 1 {
		t.Error("not counted at shutdown")
	}
}

// TestBatchInHandIsFlushedAtTheEnd ends the writer while a batch waits for a leader.
func TestBatchInHandIsFlushedAtTheEnd(t *testing.T) {
	var ending atomic.Bool
	p := &scriptedProposer{answer: func(_ int, b *fsm.Bind) (fsm.Result, error) {
		if !ending.Load() {
			return fsm.Result{}, fsm.NewError(fsm.CodeNoLeader, "", "no leader")
		}
		return fsm.Result{Bind: fsm.Outcome{Created: len(b.Bindings)}}, nil
	}}
	w, stop, count := writing(t, p)
	w.pause = time.Hour // of the batch that is in hand
	w.enqueue("a", Place{Cluster: 1, Node: 1})
	eventually(t, "the batch in hand", func() bool { return p.calls() == 1 })
	ending.Store(true)
	stop()
	if count(bindingCreated) != 1 || count(recordFailed) != 0 {
		t.Error("lost at shutdown")
	}
}

// enqueue queues a binding without a tenant.
func (w *bindingWriter) enqueue(key fsm.DeviceKey, at Place) {
	w.add(record{Binding: fsm.Binding{Key: key, Cluster: at.Cluster, Node: at.Node}})
}
