package ledger

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/retained"
)

const (
	maxCopies    = 8192                   // at the same time; the others fail, and are tried at the next CONNECT
	copyAttempts = 3                      // in one connection of the device
	dropAttempts = 30                     // instead, while a broker drops writes at its rate limit
	copyPause    = 2 * time.Second        // between two of them
	holdWait     = 300 * time.Millisecond // a silent gateway must not delay the device
	targetWait   = 3 * time.Second
	switchWait   = 15 * time.Second
)

// copier copies the retained messages of devices at the right moments.
type copier struct {
	o      Options
	tasks  *tasks
	writer *writer
	caller *caller

	mu   sync.Mutex // guards jobs
	jobs map[fsm.SessionOwner]*copyJob
}

// copyJob is the copy for one connection of a device.
type copyJob struct {
	*retained.Copy
	owner     fsm.SessionOwner
	ctx       context.Context
	cancel    context.CancelFunc
	tried     chan struct{} // closed after the first attempt
	connected chan struct{} // closed when the switch is queued
	connect   func()        // closes it
}

// copyBeforeSwitch starts a copy from the place of the session. It waits for the first attempt, or until ctx ends.
func (c *copier) copyBeforeSwitch(ctx context.Context, o fsm.SessionOwner, to fsm.Place, subs []fsm.Subscription) {
	s := c.o.Tables.StoredSession(o.Key, o.Tenant)
	if !slices.Contains(c.o.Tables.SessionSources(o.Key, o.Tenant, to), s.At) {
		return
	}
	if job := c.addJob(o, retained.NewCopy(c.o.Tables, o, s.At, to, subs)); job != nil {
		targetRead := make(chan struct{})
		job.TargetRead = sync.OnceFunc(func() { close(targetRead) })
		c.tasks.start(func(context.Context) { c.runJob(job) })
		awaitClosed(ctx, job.tried)
		select { // without this reading, values from before and after the switch look alike
		case <-targetRead:
		case <-job.tried:
		case <-time.After(targetWait):
		}
		job.NoteSwitch() // the device may publish from now on
	}
}

// noteConnect tells a running copy of the switch, or repeats a copy that did not succeed in an earlier connection.
func (c *copier) noteConnect(o fsm.SessionOwner, at fsm.Place) {
	c.mu.Lock()
	job := c.jobs[o]
	c.mu.Unlock()
	if job != nil && job.To == at {
		job.connect()
		return
	}
	s, topo := c.o.Tables.StoredSession(o.Key, o.Tenant), c.o.Tables.Topology()
	for _, left := range slices.Backward(s.Left) {
		open := left.Retained == 0 || left.Retained == fsm.RetainedFailed
		if !open || left.Outcome == fsm.CarryAbandoned || !topo.SharesSessions(s.At, at) {
			continue
		}
		if cluster, _ := topo.ResolvePlace(left.Place); cluster == nil || !topo.CarriesFrom(left.Cluster, at.Cluster) {
			continue
		}
		subs, _ := c.o.Tables.Subscriptions(o)
		if job := c.addJob(o, retained.NewCopy(c.o.Tables, o, left.Place, at, subs)); job != nil {
			job.NoteSwitch()
			job.connect()
			c.tasks.start(func(context.Context) { c.runJob(job) })
		}
		return
	}
}

// addJob replaces the job of an earlier connection. It returns nil if there are too many.
func (c *copier) addJob(o fsm.SessionOwner, copy *retained.Copy) *copyJob {
	c.mu.Lock()
	defer c.mu.Unlock()
	if old := c.jobs[o]; old != nil {
		old.cancel()
	} else if len(c.jobs) >= maxCopies {
		return nil
	}
	job := &copyJob{Copy: copy, owner: o, tried: make(chan struct{}), connected: make(chan struct{})}
	job.ctx, job.cancel = context.WithCancel(c.tasks.ctx)
	job.connect = sync.OnceFunc(func() { close(job.connected) })
	c.jobs[o] = job
	return job
}

func (c *copier) removeJob(job *copyJob) {
	job.cancel()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.jobs[job.owner] == job {
		delete(c.jobs, job.owner)
	}
}

func (c *copier) runJob(job *copyJob) {
	defer c.removeJob(job)
	var report retained.Report
	for attempt, limit := 0, copyAttempts; attempt < limit; attempt++ {
		if attempt > 0 && (!sleep.For(job.ctx, copyPause+rand.N(copyPause)) || !c.isAtTarget(job)) {
			break
		}
		var proven bool
		if report, proven = c.attemptCopy(job, attempt == 0); report.Dropped {
			limit = dropAttempts
			continue
		}
		// An unproven hold may have let a value slip to the old place. One more attempt fetches it.
		if report.Err == nil && (proven || attempt > 0) {
			break
		}
	}
	if report.Outcome != fsm.RetainedCopied && report.Outcome != fsm.RetainedNoChannel && job.ctx.Err() == nil {
		c.o.Logger.Warn("retained messages were not copied one to one", "device", string(job.owner.Key),
			"outcome", report.Outcome.String(), "conflicts", report.Conflicts, "unlisted", report.Unlisted,
			"error", report.Err)
	}
}

func (c *copier) isAtTarget(job *copyJob) bool {
	return c.writer.isSessionAt(job.ctx, job.owner, job.To)
}

// attemptCopy copies under a hold, which lasts until the switch and the outcome are written. proven says that no
// gateway published a retained message for the device meanwhile.
func (c *copier) attemptCopy(job *copyJob, first bool) (report retained.Report, proven bool) {
	report.Outcome, proven = fsm.RetainedNoChannel, true
	began := time.Now()
	if job.HasChannels() {
		hold := order{Key: job.owner.Key, Hold: rand.Uint64() | 1}
		defer c.caller.tellAll(order{hold.Key, hold.Hold, true})
		holding, cancel := context.WithTimeout(job.ctx, holdWait)
		proven = awaitResult(holding, c.caller.tellAll(hold)) == nil
		cancel()
		copying, cancel := context.WithDeadline(job.ctx, began.Add(holdLease))
		report = job.Run(copying, c.o.Retained)
		cancel()
	}
	if first {
		close(job.tried)
	}
	ctx, cancel := context.WithTimeout(job.ctx, switchWait)
	defer cancel()
	if awaitClosed(ctx, job.connected) {
		written := make(chan error, 1)
		change := fsm.SessionChange{Owner: job.owner, Left: job.From, Retained: report.Outcome, Outdated: report.Outdated}
		c.writer.enqueue(change, func(err error) { written <- err })
		proven = awaitResult(ctx, written) == nil && proven
	}
	return report, proven && time.Since(began) < holdLease
}
