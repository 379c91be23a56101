package ledger

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/retained"
)

const (
	maxCopies    = 8192                   // at the same time; the others wait in the backlog
	dropAttempts = 30                     // while a broker drops writes at its rate limit
	copyPause    = 2 * time.Second        // between two of them
	holdWait     = 300 * time.Millisecond // a silent gateway must not delay the device
	confirmWait  = 6 * time.Second        // for that gateway, before the copy is repeated
	targetWait   = 3 * time.Second
	notesWait    = 15 * time.Second
)

// copier copies the retained messages of devices at the right moments.
type copier struct {
	o      Options
	tasks  *tasks
	writer *writer
	caller *caller
	cache  retained.Cache

	mu      sync.Mutex // guards the rest
	jobs    map[fsm.SessionOwner]*copyJob
	backlog map[fsm.Place]map[fsm.SessionOwner]int // see postpone
}

// copyJob is the copy for one arrival of a device, or its repetition.
type copyJob struct {
	*retained.Copy
	owner     fsm.SessionOwner
	failures  int // of earlier jobs
	ctx       context.Context
	cancel    context.CancelFunc
	tried     chan struct{} // closed after the first attempt
	connected chan struct{} // closed when the switch is queued
	connect   sync.Once     // closes it
	finished  atomic.Bool   // an attempt has dealt with all sources

	mu      sync.Mutex // guards the rest; see Ledger.DelayRetained
	doubted bool
	delayed fsm.OutdatedValues
}

// copyBeforeSwitch starts a copy from the place of the session. It waits for the first attempt, or until ctx ends.
// The job expects the switch for as long as the carry runs.
func (c *copier) copyBeforeSwitch(carry, ctx context.Context, o fsm.SessionOwner, to fsm.Place, subs []fsm.Subscription) {
	s := c.o.Tables.StoredSession(o.Key, o.Tenant)
	if !slices.Contains(c.o.Tables.SessionSources(o.Key, o.Tenant, to), s.At) {
		return
	}
	if job := c.addJob(o, retained.NewCopy(c.o.Tables, o, s.At, to, subs), true); job != nil {
		read := make(chan struct{})
		job.TargetRead = sync.OnceFunc(func() { close(read) })
		c.tasks.start(func(context.Context) { c.runJob(job) })
		c.tasks.start(func(context.Context) { job.endWithoutSwitch(carry) })
		awaitClosed(ctx, job.tried)
		awaited := read // without this reading, values from before and after the switch look alike
		if job.IsWriting() {
			awaited = job.tried // many devices publish their state right after the CONNACK
		}
		select {
		case <-awaited:
		case <-job.tried:
		case <-time.After(targetWait):
		}
		job.NoteSwitch() // the device may publish from now on
	} else {
		c.postpone(o, s.At, 0)
	}
}

// endWithoutSwitch cancels the job if the device has given up its connection.
func (job *copyJob) endWithoutSwitch(carry context.Context) {
	select {
	case <-job.connected:
	case <-job.ctx.Done():
	case <-carry.Done():
		ctx, cancel := context.WithTimeout(job.ctx, time.Second)
		defer cancel()
		if !awaitClosed(ctx, job.connected) {
			job.cancel()
		}
	}
}

// noteChange follows a change that has just been queued.
func (c *copier) noteChange(change *fsm.SessionChange) {
	switch {
	case change.Outcome == fsm.CarryRefused: // the login has no right to the values of that broker
		if job := c.findJob(change.Owner); job != nil && slices.Contains(job.Sources, change.Left) {
			c.removeJob(job)
		}
	case change.Connect:
		c.noteConnect(change.Owner, change.At)
	case change.Outcome != 0 && !change.Outcome.Waiting():
		s := c.o.Tables.StoredSession(change.Owner.Key, change.Owner.Tenant)
		if slices.ContainsFunc(s.Left, func(l fsm.LeftPlace) bool { return l.Outcome == fsm.CarryRefused }) {
			c.startRepetition(change.Owner) // the broker has accepted a later login
		}
	}
}

// noteConnect tells a running copy of the switch, or repeats a copy that did not succeed in an earlier connection.
func (c *copier) noteConnect(o fsm.SessionOwner, at fsm.Place) {
	if job := c.findJob(o); job != nil && job.To == at && job.ctx.Err() == nil {
		job.connect.Do(func() {
			select {
			case <-job.tried:
			default: // all gateways must hide the outdated values from the switch on
				outdated, _ := job.Outdated()
				failed := slices.Repeat([]fsm.RetainedOutcome{fsm.RetainedFailed}, len(job.Sources))
				c.writeOutcomes(job, retained.Report{Outcomes: failed, Outdated: []byte(outdated)})
			}
			close(job.connected)
		})
		return
	}
	s := c.o.Tables.StoredSession(o.Key, o.Tenant)
	if _, open := c.findOpenSource(&s); open && c.o.Tables.Topology().SharesSessions(s.At, at) {
		c.startRepetition(o)
	}
}

// findOpenSource returns the newest former place of a session whose copy has failed, or has never begun.
func (c *copier) findOpenSource(s *fsm.StoredSession) (fsm.Place, bool) {
	for _, left := range slices.Backward(s.Left) {
		open := left.Retained == 0 || left.Retained == fsm.RetainedFailed
		if open && c.o.Tables.Topology().CanCopyRetained(left, s.At) {
			return left.Place, true
		}
	}
	return fsm.Place{}, false
}

func (c *copier) startRepetition(o fsm.SessionOwner) {
	c.tasks.start(func(ctx context.Context) { c.repeatCopy(ctx, o, 0) })
}

// repeatCopy finishes an open copy to the place of a session. It first waits for the queued notes of the device, which
// may say that a broker has refused its login.
func (c *copier) repeatCopy(ctx context.Context, o fsm.SessionOwner, failures int) {
	ctx, cancel := context.WithTimeout(ctx, notesWait)
	defer cancel()
	c.writer.awaitDevice(ctx, o)
	s := c.o.Tables.StoredSession(o.Key, o.Tenant)
	from, open := c.findOpenSource(&s)
	if !open || c.tasks.ctx.Err() != nil {
		return
	}
	if ctx.Err() != nil {
		c.postpone(o, from, failures)
		return
	}
	if !c.copyAfterSwitch(o, from, s.At, failures) {
		c.postpone(o, from, failures)
	}
}

// copyAfterSwitch runs a job to its end. It returns false if there is no room for one.
func (c *copier) copyAfterSwitch(o fsm.SessionOwner, from, to fsm.Place, failures int) bool {
	subs, _ := c.o.Tables.Subscriptions(o)
	job := c.addJob(o, retained.NewCopy(c.o.Tables, o, from, to, subs), false)
	if job == nil {
		return false
	}
	job.failures = failures
	job.NoteSwitch()
	job.connect.Do(func() { close(job.connected) })
	c.runJob(job)
	return true
}

// nameJob leaves out the client identifier, because retained messages belong to the device's record.
func nameJob(o fsm.SessionOwner) fsm.SessionOwner {
	return fsm.SessionOwner{Key: o.Key, Tenant: o.Tenant}
}

func (c *copier) findJob(o fsm.SessionOwner) *copyJob {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.jobs[nameJob(o)]
}

// addJob returns nil if there are too many jobs, or if the device has one that must not be replaced.
func (c *copier) addJob(o fsm.SessionOwner, copy *retained.Copy, replace bool) *copyJob {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch old := c.jobs[nameJob(o)]; {
	case old == nil && len(c.jobs) >= maxCopies, old != nil && !replace:
		return nil
	case old != nil:
		old.cancel()
	}
	copy.Cache = &c.cache
	job := &copyJob{Copy: copy, owner: o, tried: make(chan struct{}), connected: make(chan struct{})}
	job.ctx, job.cancel = context.WithCancel(c.tasks.ctx)
	c.jobs[nameJob(o)] = job
	return job
}

func (c *copier) removeJob(job *copyJob) {
	job.cancel()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.jobs[nameJob(job.owner)] == job {
		delete(c.jobs, nameJob(job.owner))
	}
}

func (c *copier) runJob(job *copyJob) {
	defer c.removeJob(job)
	defer c.noteCopies(job)
	began := time.Now()
	report, proven := c.attemptCopy(job, true)
	if job.Queues = false; errors.Is(report.Err, retained.ErrDeferred) {
		if !c.isAtTarget(job) {
			return
		}
		job.NoteSwitch()
		report, proven = c.attemptCopy(job, false)
	}
	for range dropAttempts {
		if !report.Dropped || !sleep.For(job.ctx, copyPause+rand.N(copyPause)) || !c.isAtTarget(job) {
			break
		}
		report, proven = c.attemptCopy(job, false)
	}
	// An unproven hold may have let a value slip to the old place: because the switch was late, or through a gateway that
	// did not answer. One more attempt fetches it.
	if report.Err == nil && !proven && time.Since(began) >= holdLease && c.isAtTarget(job) {
		_, proven = c.attemptCopy(job, false)
	}
	if report.Err == nil && !proven && c.isAtTarget(job) {
		if !c.awaitGateways(job, confirmWait) {
			c.postpone(job.owner, allGateways, 0)
		}
		if c.isAtTarget(job) {
			c.attemptCopy(job, false)
		}
	}
	if job.endDoubt() && report.Err == nil && c.isAtTarget(job) {
		_ = c.sendOwedValues(job) // the device's next SUBSCRIBE finds them too
	}
	if job.ctx.Err() != nil {
		return
	}
	if report.Err != nil {
		c.removeJob(job)
		c.postpone(job.owner, report.Failed, job.failures+1)
	}
	if report.Outcome != fsm.RetainedCopied && report.Outcome != fsm.RetainedNoChannel {
		c.o.Logger.Warn("retained messages were not copied one to one", "device", string(job.owner.Key),
			"outcome", report.Outcome.String(), "conflicts", report.Conflicts, "unlisted", report.Unlisted,
			"error", report.Err)
	}
}

// noteCopies records the values that a job leaves at its target, in case the session has not followed them.
func (c *copier) noteCopies(job *copyJob) {
	if job.HasWritten() && c.o.Tables.Topology().Features >= fsm.Level7 {
		c.writer.enqueue(fsm.SessionChange{Owner: job.owner, Copied: job.To}, nil)
	}
}

func (c *copier) isAtTarget(job *copyJob) bool {
	return job.ctx.Err() == nil && c.writer.isSessionAt(job.ctx, job.owner, job.To)
}

// awaitGateways waits until all gateways have applied the present tables and finished their publishes for the device.
func (c *copier) awaitGateways(job *copyJob, limit time.Duration) (confirmed bool) {
	ctx, cancel := context.WithTimeout(job.ctx, limit)
	defer cancel()
	for !c.askGateways(ctx, job.owner.Key) {
		if !sleep.For(ctx, copyPause) {
			return false
		}
	}
	return true
}

// askGateways asks once. Kept messages are to groups, so they do not concern a copy.
func (c *copier) askGateways(ctx context.Context, key fsm.DeviceKey) (confirmed bool) {
	err := awaitResult(ctx, c.caller.tellAll(order{Key: key}))
	return err == nil || errors.Is(err, fsm.ErrMessagesKept) && !errors.Is(err, errUnconfirmed)
}

// attemptCopy copies under a hold, which lasts until the switch and the outcome are written. proven says that no
// gateway published a retained message for the device meanwhile.
func (c *copier) attemptCopy(job *copyJob, first bool) (report retained.Report, proven bool) {
	report = retained.Report{Outcome: fsm.RetainedNoChannel, Outcomes: []fsm.RetainedOutcome{fsm.RetainedNoChannel}}
	began, proven := time.Now(), true
	if job.HasChannels() {
		hold := order{Key: job.owner.Key, Hold: rand.Uint64() | 1}
		defer func() { proven = c.releaseHold(job, hold, began, proven) }()
		holding, cancel := context.WithTimeout(job.ctx, holdWait)
		if proven = awaitResult(holding, c.caller.tellAll(hold)) == nil; !proven {
			job.beginDoubt()
		}
		cancel()
		copying, cancel := context.WithDeadline(job.ctx, began.Add(holdLease))
		report = job.Run(copying, c.o.Retained)
		cancel()
	}
	if report.Err == nil {
		job.finished.Store(true)
	}
	if first {
		close(job.tried)
	}
	if !awaitClosed(job.ctx, job.connected) || job.ctx.Err() != nil || report.Err != nil && job.finished.Load() {
		return report, false
	}
	proven = awaitResult(job.ctx, c.writeOutcomes(job, report)) == nil && proven && time.Since(began) < holdLease
	if report.Err == nil && job.HasChannels() && job.OwesValues() {
		c.awaitGateways(job, holdWait)
		proven = c.sendOwedValues(job) == nil && proven
	}
	return report, proven
}

// releaseHold ends a hold. The hold stays proven only if all gateways confirm that within its lease: one that lags may
// reach the end of the lease before it knows of the switch, and publish at the old place.
func (c *copier) releaseHold(job *copyJob, hold order, began time.Time, proven bool) bool {
	hold.Release = true
	released := c.caller.tellAll(hold)
	ctx, cancel := context.WithDeadline(job.ctx, began.Add(holdLease))
	defer cancel()
	return proven && awaitResult(ctx, released) == nil
}

func (c *copier) sendOwedValues(job *copyJob) error {
	ctx, cancel := context.WithTimeout(job.ctx, holdLease)
	defer cancel()
	return job.SendOwedValues(ctx, c.o.Retained)
}

// writeOutcomes queues the outcome for each source. The result is that of the last note.
func (c *copier) writeOutcomes(job *copyJob, report retained.Report) <-chan error {
	written := make(chan error, 1)
	for i, outcome := range slices.Backward(report.Outcomes) {
		change := fsm.SessionChange{Owner: job.owner, Left: job.Sources[i], Retained: outcome}
		if outcome == fsm.RetainedFailed {
			change.Outdated = report.Outdated
		}
		c.writer.enqueue(change, func(err error) {
			if i == 0 {
				written <- err
			}
		})
	}
	return written
}
