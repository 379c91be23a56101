// Package fanout runs a stream of jobs in parallel, at a rate and in bounded memory. Jobs with the same key run one
// after the other, in the order of the stream. It does not know what the jobs do.
package fanout

import (
	"context"
	"iter"
	"sync"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"
)

// Job is one piece of work.
type Job[R any] struct {
	Key   string
	Bytes int // that it holds in memory
	Run   func() R
}

// Limits bound the jobs that were read from the stream and have not ended.
type Limits struct {
	Jobs      int
	Bytes     int
	PerSecond int // jobs that start; 0: any number
}

// Run returns the results as the jobs end. The caller must read until the channel is closed; a slow reader slows the
// jobs down. After ctx has ended, no further job starts.
func Run[R any](ctx context.Context, jobs iter.Seq[Job[R]], limits Limits) <-chan R {
	r := &runner[R]{
		limits: limits, room: semaphore.NewWeighted(int64(limits.Bytes)), pace: rate.NewLimiter(rate.Inf, 1),
		ready: make(chan Job[R]), results: make(chan R, limits.Jobs/8), behind: map[string][]Job[R]{},
	}
	if limits.PerSecond > 0 {
		r.pace = rate.NewLimiter(rate.Limit(limits.PerSecond), 1+limits.PerSecond/100)
	}
	go r.dispatchJobs(ctx, jobs)
	return r.results
}

type runner[R any] struct {
	limits  Limits
	room    *semaphore.Weighted
	pace    *rate.Limiter
	ready   chan Job[R] // to idle workers
	results chan R

	mu     sync.Mutex          // guards behind
	behind map[string][]Job[R] // for each key with a running job, the jobs that wait for it
}

// weighJob lets one semaphore enforce the limits of both jobs and bytes.
func (r *runner[R]) weighJob(j Job[R]) int64 {
	return int64(min(max(j.Bytes, r.limits.Bytes/r.limits.Jobs), r.limits.Bytes))
}

func (r *runner[R]) dispatchJobs(ctx context.Context, jobs iter.Seq[Job[R]]) {
	var workers sync.WaitGroup
	started := 0
	for job := range jobs {
		if r.room.Acquire(ctx, r.weighJob(job)) != nil {
			break
		}
		if r.queueBehind(job) {
			continue
		}
		if started < r.limits.Jobs {
			started++
			workers.Go(func() { r.runJobs(ctx) })
		}
		r.ready <- job
	}
	close(r.ready)
	workers.Wait()
	close(r.results)
}

func (r *runner[R]) runJobs(ctx context.Context) {
	for job := range r.ready {
		for more := true; more; job, more = r.takeNext(job.Key) {
			if r.pace.Wait(ctx) == nil {
				r.results <- job.Run()
			}
			r.room.Release(r.weighJob(job))
		}
	}
}

// queueBehind reports whether the job has to wait for one with the same key.
func (r *runner[R]) queueBehind(job Job[R]) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	queue, busy := r.behind[job.Key]
	if busy {
		queue = append(queue, job)
	}
	r.behind[job.Key] = queue
	return busy
}

func (r *runner[R]) takeNext(key string) (job Job[R], ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	queue := r.behind[key]
	if len(queue) == 0 {
		delete(r.behind, key)
		return job, false
	}
	job, queue[0] = queue[0], job
	r.behind[key] = queue[1:]
	return job, true
}
