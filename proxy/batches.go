package proxy

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/budget"
)

// Bounds of a queue of records and of the commands made from them.
const (
	bindingQueue = 64 << 10  // waiting records; more are dropped
	queueBytes   = 8 << 20   // encoded size of the waiting records
	batchRecords = 1024      // records in one command
	batchBytes   = 128 << 10 // encoded size of one command: a quarter of the largest log entry, so that heartbeats are not delayed
	recordBytes  = 30        // largest encoded size of a record without its key

	batchWait    = 20 * time.Millisecond // for more records
	batchTries   = 6                     // for a batch whose outcome is unknown
	batchPause   = 100 * time.Millisecond
	batchPauses  = 5               // doublings of the pause
	batchTimeout = 5 * time.Second // for one try
	batchFlush   = time.Second     // for the rest at the end
)

// What became of a record that was not written, as metrics show it.
const (
	recordFull    = "full"    // dropped because the queue was full
	recordFailed  = "failed"  // dropped: not proposed or refused
	recordUnknown = "unknown" // given up: it may have been written or not
)

// record is a binding that waits to be written. A confirmation has only the key.
type record struct {
	fsm.Binding
	tenant fsm.Tenant
}

// recordID keeps the records of two tenants with one key apart in the queue.
type recordID struct {
	key  fsm.DeviceKey
	rule uint32
}

func (r *record) id() recordID { return recordID{r.Key, r.tenant.RuleHash()} }

// batch is the content of one command.
type batch struct {
	records []record
	bytes   int       // upper bound of the encoded size
	since   time.Time // when its first record came
}

// batchQueue holds at most one record for each device, in batches, the oldest first.
type batchQueue struct {
	mu      sync.Mutex
	batches []*batch                   // oldest first; the last one may not be complete
	index   map[recordID]queuePosition // of every record in batches
	bytes   int                        // sum over batches
	taken   map[*batch]struct{}        // being written
}

// queuePosition is where a record is.
type queuePosition struct {
	batch  *batch
	number int
}

// add adds a record. It replaces an earlier record of the same device. ok is false when the queue is full. ripe is true when a batch has begun or is
// complete, so that a worker should look at the queue.
func (q *batchQueue) add(r record) (ok, ripe bool) {
	size := len(r.Key) + recordBytes
	q.mu.Lock()
	defer q.mu.Unlock()
	if at, queued := q.index[r.id()]; queued {
		at.batch.records[at.number] = r
		return true, false
	}
	if len(q.index) >= bindingQueue || q.bytes+size > queueBytes {
		return false, false
	}
	var last *batch
	if n := len(q.batches); n > 0 {
		last = q.batches[n-1]
	}
	if last == nil || len(last.records) == batchRecords || last.bytes+size > batchBytes {
		last = &batch{since: time.Now()}
		q.batches = append(q.batches, last)
		ripe = true
	}
	q.index[r.id()] = queuePosition{last, len(last.records)}
	last.records = append(last.records, r)
	last.bytes += size
	q.bytes += size
	return true, ripe || len(last.records) == batchRecords
}

// take removes the oldest batch if it is complete or has waited long enough for more records. Otherwise left is how long it has yet to wait, 0 for an
// empty queue. The caller must release the batch or put it back.
func (q *batchQueue) take(now time.Time, wait time.Duration) (b *batch, left time.Duration, more bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.batches) == 0 {
		return nil, 0, false
	}
	b = q.batches[0]
	if left = wait - now.Sub(b.since); left > 0 && len(q.batches) == 1 && len(b.records) < batchRecords {
		return nil, left, false
	}
	q.batches[0], q.batches = nil, q.batches[1:]
	for i := range b.records {
		delete(q.index, b.records[i].id())
	}
	q.bytes -= b.bytes
	q.taken[b] = struct{}{}
	return b, 0, len(q.batches) > 0
}

// release forgets a batch that was taken.
func (q *batchQueue) release(b *batch) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.taken, b)
}

// putBack returns a batch to the head of the queue, without the devices that have a newer record.
func (q *batchQueue) putBack(b *batch) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.taken, b)
	back := &batch{since: b.since}
	for _, r := range b.records {
		if _, younger := q.index[r.id()]; !younger {
			q.index[r.id()] = queuePosition{back, len(back.records)}
			back.records = append(back.records, r)
			back.bytes += len(r.Key) + recordBytes
		}
	}
	if len(back.records) > 0 {
		q.batches = append([]*batch{back}, q.batches...)
		q.bytes += back.bytes
	}
}

// depth returns the number of waiting records.
func (q *batchQueue) depth() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.index)
}

// copyUnwritten returns the records that are being written, and then those that wait.
func (q *batchQueue) copyUnwritten() (records []record) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for b := range q.taken {
		records = append(records, b.records...)
	}
	for _, b := range q.batches {
		records = append(records, b.records...)
	}
	return records
}

// age returns for how long the oldest record has been waiting or being written.
func (q *batchQueue) age(now time.Time) (age time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.batches) > 0 {
		age = now.Sub(q.batches[0].since)
	}
	for b := range q.taken {
		age = max(age, now.Sub(b.since))
	}
	return age
}

// batchWriter writes small records about devices into the replicated tables, several batches at a time, while nobody waits for them. Applying a
// record twice, late, after a newer one or not at all must do no harm.
type batchWriter struct {
	what       string // in the log
	proposer   Proposer
	log        *slog.Logger
	results    *prometheus.CounterVec // result
	command    func([]record) fsm.Command
	count      func(records int, res fsm.Result)
	settled    func(records []record, written bool) // told when a batch was written or given up; nil: nobody
	workers    int                                  // batches that are written at the same time
	pause      time.Duration                        // before the second try; doubles after each
	collectFor func() time.Duration                 // how long a batch waits for more records

	more       chan struct{} // capacity 1; wakes a worker
	queue      batchQueue
	handedOver atomic.Bool // the next process writes the rest
}

func newBatchWriter(what string, p Proposer, log *slog.Logger, results *prometheus.CounterVec, flights int) batchWriter {
	return batchWriter{
		what: what, proposer: p, log: log, results: results, workers: flights, pause: batchPause, more: make(chan struct{}, 1),
		queue:      batchQueue{index: map[recordID]queuePosition{}, taken: map[*batch]struct{}{}},
		collectFor: func() time.Duration { return batchWait },
	}
}

// add queues a record. It never blocks. It returns false when the queue is full.
func (w *batchWriter) add(r record) bool {
	ok, ripe := w.queue.add(r)
	if !ok {
		w.results.WithLabelValues(recordFull).Inc()
	}
	if ripe {
		notify(w.more)
	}
	return ok
}

func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// depth returns the number of waiting records.
func (w *batchWriter) depth() int { return w.queue.depth() }

// run writes until ctx ends, then tries once to write the rest.
func (w *batchWriter) run(ctx context.Context) {
	var flights sync.WaitGroup
	for range w.workers {
		flights.Go(func() { w.worker(ctx) })
	}
	flights.Wait()
	if !w.handedOver.Load() {
		w.flush()
	}
}

// worker writes one batch after the other until ctx ends.
func (w *batchWriter) worker(ctx context.Context) {
	for b := w.next(ctx); b != nil; b = w.next(ctx) {
		w.write(ctx, b)
	}
}

// next waits for a batch. It returns nil when ctx ends.
func (w *batchWriter) next(ctx context.Context) *batch {
	for ctx.Err() == nil {
		b, left, more := w.queue.take(time.Now(), w.collectFor())
		if more {
			notify(w.more) // for another worker
		}
		if b != nil {
			return b
		}
		w.await(ctx, left)
	}
	return nil
}

// await waits for new records, or for the time that is left until a batch is due; 0 means that the queue is empty.
func (w *batchWriter) await(ctx context.Context, left time.Duration) {
	var over <-chan time.Time
	if left > 0 {
		timer := time.NewTimer(left)
		defer timer.Stop()
		over = timer.C
	}
	select {
	case <-ctx.Done():
	case <-over:
	case <-w.more:
	}
}

func (w *batchWriter) flush() {
	ctx, cancel := context.WithTimeout(context.Background(), batchFlush)
	defer cancel()
	for {
		b, _, _ := w.queue.take(time.Now(), 0)
		if b == nil {
			return
		}
		label, err := w.propose(ctx, b)
		if err != nil {
			w.drop(label, b, err)
		}
		w.release(b, err == nil)
	}
}

// write proposes a batch until its outcome is known. Without a leader it waits for one, while the queue fills up. The Proposer never repeats a
// command whose outcome is unknown; write does, because these records may be applied twice, but only batchTries times. When ctx ends, the batch goes
// back to the queue.
func (w *batchWriter) write(ctx context.Context, b *batch) {
	pause, unknown := w.pause, 0
	for {
		label, err := w.propose(ctx, b)
		if label == recordUnknown {
			unknown++
		}
		switch {
		case err == nil:
			w.release(b, true)
			return
		case ctx.Err() != nil:
			w.queue.putBack(b)
			return
		case label == recordFailed && !errors.Is(err, fsm.ErrNoLeader), unknown == batchTries:
			w.drop(label, b, err)
			w.release(b, false)
			return
		}
		if !budget.Sleep(ctx, pause) {
			w.queue.putBack(b)
			return
		}
		pause = min(2*pause, w.pause<<batchPauses)
	}
}

// release forgets a batch that was written or given up.
func (w *batchWriter) release(b *batch, written bool) {
	w.queue.release(b)
	if w.settled != nil {
		w.settled(b.records, written)
	}
}

// propose tries once and counts what was written. label says what kind of error it was.
func (w *batchWriter) propose(ctx context.Context, b *batch) (label string, err error) {
	attempt, cancel := context.WithTimeout(ctx, batchTimeout)
	defer cancel()
	res, err := w.proposer.Propose(attempt, w.command(b.records))
	switch code := fsm.CodeOf(err); {
	case err == nil, code == fsm.CodeTimeout: // a timeout means applied, but not yet seen in the local tables
		w.count(len(b.records), res)
		return "", nil
	case code == fsm.CodeUnknown:
		return recordUnknown, err
	}
	return recordFailed, err
}

func (w *batchWriter) drop(label string, b *batch, err error) {
	w.results.WithLabelValues(label).Add(float64(len(b.records)))
	w.log.Warn(w.what+" were not written; each is repeated at the next CONNECT of its device", "result", label, "records", len(b.records), "error", err)
}
