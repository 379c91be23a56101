//go:build linux

package main

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// crew is everybody who works on a run: loops of this process, or other processes.
type crew interface {
	begin()                  // the load starts
	measure()                // the window opens
	progress() progress      // what was seen so far, added up; Ready and Done when all are
	stop() (*outcome, error) // closes the window and every session; waits
	failed() <-chan struct{} // closed when somebody broke; stop has the reason
}

// outcome is what a crew, or one process of it, has measured.
type outcome struct {
	Counts    counts            `json:"counts"`
	Errors    map[string]uint64 `json:"errors"`
	Open      int               `json:"open"`
	Measured  uint64            `json:"measured"`
	Window    float64           `json:"window"` // seconds
	CPU       float64           `json:"cpu"`    // seconds in the window
	PerSecond []uint64          `json:"per_second"`
	Encoded   []byte            `json:"latency"` // histogram, HDR's own form

	latency *hdrhistogram.Histogram
}

func newOutcome() *outcome {
	return &outcome{Errors: map[string]uint64{}, latency: hdrhistogram.New(1, histogramMax, histogramDigits)}
}

// add puts the figures of o to those of all. Windows lie beside each other, so the longest counts.
func (all *outcome) add(o *outcome) {
	all.Counts.add(o.Counts)
	for kind, n := range o.Errors {
		all.Errors[kind] += n
	}
	all.Open += o.Open
	all.Measured += o.Measured
	all.Window = max(all.Window, o.Window)
	all.CPU += o.CPU
	for len(all.PerSecond) < len(o.PerSecond) {
		all.PerSecond = append(all.PerSecond, 0)
	}
	for i, n := range o.PerSecond {
		all.PerSecond[i] += n
	}
	all.latency.Merge(o.latency)
}

func (c *counts) add(o counts) {
	c.Attempts += o.Attempts
	c.Connects += o.Connects
	c.Resumed += o.Resumed
	c.Sent += o.Sent
	c.Received += o.Received
	c.Lost += o.Lost
	c.Bytes += o.Bytes
}

// add adds up what several have seen; all must be ready and done for the sum to be.
func (p *progress) add(o progress, first bool) {
	p.counts.add(o.counts)
	p.Open += o.Open
	p.Measured += o.Measured
	p.Errors += o.Errors
	p.Ready = o.Ready && (first || p.Ready)
	p.Done = o.Done && (first || p.Done)
}

// localCrew is loops in this process.
type localCrew struct {
	workers []*worker
	running sync.WaitGroup
	broken  chan struct{}
	once    sync.Once
	err     error
	cpu     time.Duration // at the start of the window
}

// newLocalCrew starts the loops that do the given part of the run.
func newLocalCrew(r *recipe, part share) (*localCrew, error) {
	c := &localCrew{broken: make(chan struct{})}
	for i := range r.Loops {
		w, err := newWorker(r, share{index: part.index*r.Loops + i, count: part.count * r.Loops})
		if err != nil {
			for _, w := range c.workers {
				w.l.close()
			}
			return nil, err
		}
		c.workers = append(c.workers, w)
	}
	for _, w := range c.workers {
		c.running.Go(func() { c.work(w) })
	}
	return c, nil
}

func (c *localCrew) work(w *worker) {
	if err := w.run(); err != nil {
		c.once.Do(func() { c.err = err; close(c.broken) })
	}
}

func (c *localCrew) begin() { c.tell(func(w *worker) { w.m.begin() }) }

func (c *localCrew) measure() {
	c.cpu = ownCPU()
	c.tell((*worker).measure)
}

// tell has every worker call f, and waits for it.
func (c *localCrew) tell(f func(w *worker)) {
	var told sync.WaitGroup
	for _, w := range c.workers {
		told.Add(1)
		if !w.l.post(func() { f(w); told.Done() }) {
			told.Done()
		}
	}
	done := make(chan struct{})
	go func() { told.Wait(); close(done) }()
	select {
	case <-done:
	case <-c.broken: // a loop that broke drops what was posted
	}
}

func (c *localCrew) progress() progress {
	var sum progress
	for i, w := range c.workers {
		sum.add(w.progress(), i == 0)
	}
	return sum
}

func (c *localCrew) failed() <-chan struct{} { return c.broken }

func (c *localCrew) stop() (*outcome, error) {
	cpu := ownCPU() - c.cpu
	c.tell((*worker).stop)
	c.running.Wait()
	all := newOutcome()
	for _, w := range c.workers {
		all.add(&outcome{
			Counts: w.counts, Errors: w.errors, Open: w.progress().Open, Measured: w.measured, Window: w.window,
			PerSecond: w.perSecond, latency: w.latency,
		})
	}
	all.CPU = cpu.Seconds()
	return all, c.err
}

var errNotReady = errors.New("not everybody was ready in time")

// awaitReady waits until all of the crew are ready.
func awaitReady(c crew, within time.Duration, stop <-chan struct{}) error {
	limit := time.NewTimer(within)
	defer limit.Stop()
	look := time.NewTicker(10 * time.Millisecond)
	defer look.Stop()
	for {
		select {
		case <-look.C:
			if c.progress().Ready {
				return nil
			}
		case <-limit.C:
			return fmt.Errorf("%w: %d connections were accepted", errNotReady, c.progress().Connects)
		case <-c.failed():
			return errors.New("a part of the load generator broke")
		case <-stop:
			return errInterrupted
		}
	}
}
