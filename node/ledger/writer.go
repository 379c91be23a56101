package ledger

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

const (
	maxQueuedBytes = 64 << 20             // beyond half of it, changes lose their filters
	maxPerDevice   = 1024                 // queued changes; likewise
	batchPause     = 2 * time.Millisecond // lets changes gather
	retryPause     = 100 * time.Millisecond
	recordWait     = 5 * time.Second // for the binding of a new device, which is written separately
	flushWait      = time.Second
)

// Results of notes, as the metrics spell them.
const (
	noteWritten    = "written"
	noteUnchanged  = "unchanged"
	noteUnrecorded = "unrecorded"
	noteOverLimit  = "over_limit"
	noteDropped    = "dropped"
)

var (
	errQueueFull  = errors.New("too many changes of sessions are queued")
	errUnrecorded = errors.New("the device has no record")
)

// note is a queued change.
type note struct {
	fsm.SessionChange
	done   func(error)
	size   int
	queued time.Time
}

// writer writes notes in batches, one batch at a time, so that they keep their order.
type writer struct {
	o       Options
	tasks   *tasks
	metrics *metrics
	pulling sync.Mutex // held while notes or places come from the other process; taken before mu

	mu      sync.Mutex // guards the rest
	queue   []*note
	bytes   int                   // of all unfinished notes
	pending map[fsm.DeviceKey]int // unfinished notes
	idle    chan struct{}         // closed when the goroutine ends; nil while there is none

	staging  staging
	upgraded time.Time // when the last staging ended
}

func (w *writer) enqueue(c fsm.SessionChange, done func(error)) {
	w.metrics.countOutcomes(&c)
	c.Owner.ClientID = strings.ToValidUTF8(c.Owner.ClientID, "")
	if w.o.Tables.Topology().Features < fsm.Level7 {
		c.DropLevel7()
	}
	n := &note{SessionChange: c, done: done, queued: time.Now()}
	err := c.Validate()
	w.mu.Lock()
	w.pending[c.Owner.Key]++
	pending := w.pending[c.Owner.Key]
	crowded := w.bytes > maxQueuedBytes/2 || pending > maxPerDevice/2
	if (err != nil || crowded) && len(c.Subscribe)+len(c.Unsubscribe) > 0 {
		n.Subscribe, n.Unsubscribe, n.Incomplete = nil, nil, true
		err = n.Validate()
	}
	n.size = n.Size()
	if w.bytes += n.size; w.bytes > maxQueuedBytes || pending > maxPerDevice {
		err = errQueueFull
	}
	switch {
	case err != nil:
		w.mu.Unlock()
		w.finish(n, noteDropped, err)
	case w.staging.link != nil:
		w.staging.staged = append(w.staging.staged, n)
		w.mu.Unlock()
	default:
		w.queueAndUnlock(n)
	}
}

// queueAndUnlock needs w.mu. It starts the goroutine if there is none.
func (w *writer) queueAndUnlock(notes ...*note) {
	w.queue = append(w.queue, notes...)
	first := len(notes) > 0 && w.idle == nil
	if first {
		w.idle = make(chan struct{})
	}
	w.mu.Unlock()
	if first {
		w.tasks.start(w.writeQueue)
	}
}

func (w *writer) finish(n *note, result string, err error) {
	w.metrics.notes.WithLabelValues(result).Inc()
	if err == nil && len(n.Subscribe) > 0 {
		w.noteIgnoredFilters(&n.SessionChange)
	}
	w.releaseNote(n, err)
}

// noteIgnoredFilters follows a finished change. The tables ignore its filters if another connection has taken the
// session elsewhere. The device still relies on them, so a later carry must not claim that it knows all.
func (w *writer) noteIgnoredFilters(c *fsm.SessionChange) {
	s := w.o.Tables.StoredSession(c.Owner.Key, c.Owner.Tenant)
	if s.At.Cluster == 0 || s.IsWithheld() || w.o.Tables.Topology().SharesSessions(s.At, c.At) {
		return
	}
	noted, complete := w.o.Tables.Subscriptions(c.Owner)
	isMissing := func(sub fsm.Subscription) bool {
		return !slices.ContainsFunc(noted, func(n fsm.Subscription) bool { return n.Filter == sub.Filter })
	}
	if complete && slices.ContainsFunc(c.Subscribe, isMissing) {
		w.enqueue(fsm.SessionChange{Owner: c.Owner, At: s.At, Incomplete: true}, nil)
	}
}

func (w *writer) releaseNote(n *note, err error) {
	w.mu.Lock()
	w.bytes -= n.size
	if w.pending[n.Owner.Key]--; w.pending[n.Owner.Key] == 0 {
		delete(w.pending, n.Owner.Key)
	}
	w.mu.Unlock()
	if n.done != nil {
		n.done(err)
	}
}

// hasNotes reports whether changes of a device are waiting to be written.
func (w *writer) hasNotes(key fsm.DeviceKey) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.pending[key] > 0
}

// awaitDevice waits until the queued notes of a device are finished, or ctx ends.
func (w *writer) awaitDevice(ctx context.Context, o fsm.SessionOwner) {
	if w.hasNotes(o.Key) {
		done := make(chan error, 1)
		w.enqueue(fsm.SessionChange{Owner: o}, func(err error) { done <- err })
		_ = awaitResult(ctx, done) // the caller goes on with the tables as they are
	}
}

func (w *writer) flush() {
	ctx, cancel := context.WithTimeout(context.Background(), flushWait)
	defer cancel()
	w.awaitIdle(ctx)
}

func (w *writer) awaitIdle(ctx context.Context) {
	w.mu.Lock()
	idle := w.idle
	w.mu.Unlock()
	if idle != nil {
		awaitClosed(ctx, idle)
	}
}

// takeQueue appends the queue to notes. If both are empty, the goroutine must end.
func (w *writer) takeQueue(notes []*note) []*note {
	w.mu.Lock()
	defer w.mu.Unlock()
	if notes, w.queue = append(notes, w.queue...), nil; w.staging.link.InOld() {
		notes, w.staging.staged = nil, append(notes, w.staging.staged...)
	}
	if len(notes) == 0 {
		close(w.idle)
		w.idle = nil
	}
	return notes
}

func (w *writer) writeQueue(ctx context.Context) {
	var notes, batch []*note
	for wait := batchPause; ; {
		sleep.For(ctx, wait)
		if notes = w.takeQueue(notes); len(notes) == 0 {
			return
		}
		began := time.Now()
		batch, notes = w.selectBatch(ctx, notes)
		wait = min(max(batchPause, time.Since(began)), retryPause) // many waiting notes must not take a whole core
		if len(batch) > 0 && !w.writeBatch(ctx, batch) {
			notes, wait = append(batch, notes...), retryPause
		}
	}
}

// selectBatch finishes the notes that need no write, and divides the others into a batch and the rest.
func (w *writer) selectBatch(ctx context.Context, notes []*note) (batch, rest []*note) {
	batched, parked, size := map[fsm.DeviceKey]bool{}, map[fsm.DeviceKey]bool{}, 0
	for i, n := range notes {
		key := n.Owner.Key
		if len(batch) == fsm.MaxBatch || size+n.size > fsm.MaxCommandBytes/2 {
			return batch, append(rest, notes[i:]...)
		}
		w.dropLateSwitch(n)
		alters, recorded := w.o.Tables.PreviewSession(&n.SessionChange)
		switch {
		case ctx.Err() != nil:
			w.finish(n, noteDropped, errStopped)
		case parked[key], !recorded && w.expectsRecord(n):
			parked[key], rest = true, append(rest, n)
		case !recorded:
			w.finish(n, noteUnrecorded, errUnrecorded)
		case alters, batched[key]:
			batched[key], batch, size = true, append(batch, n), size+n.size
		default:
			w.finish(n, noteUnchanged, nil)
		}
	}
	return batch, rest
}

// dropLateSwitch keeps a note from pulling the session away from a newer connection through another gateway.
func (w *writer) dropLateSwitch(n *note) {
	n.Connect = n.Connect && (time.Since(n.queued) < recordWait || w.o.Connected(n.Owner.Key, n.At) || w.isFirstSession(n))
}

// isFirstSession reports whether a note begins the only persistent session that is known of its device. Messages that
// go elsewhere would find no subscription.
func (w *writer) isFirstSession(n *note) bool {
	last, _ := w.o.Tables.LastPlace(n.Owner.Key)
	return n.Reset && !n.Clean && last.Cluster == 0
}

// expectsRecord reports whether the device of a note is about to get a record, which takes long without a leader.
func (w *writer) expectsRecord(n *note) bool {
	if time.Since(n.queued) >= recordWait && !w.awaitsBindings() && (w.o.Recording == nil || !w.o.Recording(n.queued)) {
		return false
	}
	c := w.o.Tables.Topology().ClusterByID(n.At.Cluster)
	return c != nil && !c.Spec.NotSticky &&
		(c.Spec.MaxDevices == 0 || w.o.Tables.DevicesIn(c.ID) < int(c.Spec.MaxDevices))
}

// writeBatch returns false if the batch must be tried again. Applying it twice does no harm.
func (w *writer) writeBatch(ctx context.Context, batch []*note) bool {
	changes, result := mergeNotes(batch), noteUnchanged
	var err error
	if slices.ContainsFunc(changes, w.altersTables) {
		var res fsm.Result
		res, err = w.o.Peer.Propose(ctx, &fsm.NoteSessions{Changes: changes})
		switch code := fsm.CodeOf(err); {
		case err == nil:
			result = noteWritten
			w.metrics.notes.WithLabelValues(noteOverLimit).Add(float64(res.Full))
		case code == fsm.CodeInvalid, code == fsm.CodeUnsupported:
			result = noteDropped
		default:
			return false
		}
	}
	for _, n := range batch {
		w.finish(n, result, err)
	}
	return true
}

func (w *writer) altersTables(c fsm.SessionChange) bool {
	alters, _ := w.o.Tables.PreviewSession(&c)
	return alters
}

// mergeNotes joins each SUBSCRIBE with the change before it. A new session with the old filters then writes nothing.
func mergeNotes(batch []*note) (changes []fsm.SessionChange) {
	last := map[fsm.DeviceKey]int{}
	for _, n := range batch {
		onlySubscribes := !n.Connect && !n.Reset && !n.Incomplete && len(n.Unsubscribe) == 0 &&
			n.Left == fsm.Place{} && n.Copied == fsm.Place{} && !n.Crossed
		if i, ok := last[n.Owner.Key]; ok && onlySubscribes {
			if c := &changes[i]; c.Owner == n.Owner && c.At == n.At && c.Size()+n.size < fsm.MaxSubscriptionBytes {
				c.Subscribe = slices.Concat(c.Subscribe, n.Subscribe)
				continue
			}
		}
		last[n.Owner.Key], changes = len(changes), append(changes, n.SessionChange)
	}
	return changes
}
