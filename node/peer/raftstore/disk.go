package raftstore

import (
	"errors"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/turnout-mqtt/turnout/node/peer/durable"
)

// Disk stands between a store and its files, so that tests can let operations fail or hang. The default lets everything pass.
type Disk interface {
	// Before is called in front of every operation, which fails with its error if there is one. It may block. The operations are log, stable
	// (term and vote), meta, read, snapshot and ballast.
	Before(op string) error
	// Space returns how many bytes of the file system under dir are free for this user, and how many it has.
	Space(dir string) (free, size int64, err error)
}

type realDisk struct{}

// Before implements Disk.
func (realDisk) Before(string) error { return nil }

// Space implements Disk.
func (realDisk) Space(dir string) (free, size int64, err error) { return durable.FreeSpace(dir) }

// Health is the state of the disk at one moment.
type Health struct {
	Longest time.Duration // age of the oldest read or write that has not ended, without freezes of this process
	Slow    bool          // Longest is above Options.SlowAfter, or was a moment ago
	Hung    bool          // Longest is above Options.HungAfter
	// WriteErr is why calls of Raft's wait and are repeated, nil if none does. NoSpace says that it is for lack of space.
	WriteErr error
	NoSpace  bool
	// SnapshotErr is why the last snapshot was not written, nil if it was.
	SnapshotErr error
	Free, Size  int64 // of the file system, in bytes; Size is 0 before the first measurement
	Low         bool  // little space is left
	Tight       bool  // so little that a leader should take no writes
}

// Stalled reports that Raft cannot write: the other gateways should go on without this one.
func (h Health) Stalled() bool { return h.Hung || h.WriteErr != nil }

// monitor times every operation and knows which calls wait for the disk.
type monitor struct {
	dir     string
	disk    Disk
	options *Options
	changed chan struct{} // gets a value when a call begins or ends to wait

	mu          sync.Mutex
	running     map[*operation]struct{} // those that have not ended
	slowUntil   time.Time               // until when a slow operation that has ended still counts
	waiting     map[*waitingCall]struct{}
	snapshotErr error
	leastFree   int64 // the least free space that was measured since snapshotErr was set
	space       space
}

// stepsPerLimit is in how many steps an operation ages until it counts as slow.
const stepsPerLimit = 10

// operation is a read or write in progress. Its age grows in steps of a timer, because the clock goes on while the
// process is frozen (SIGSTOP, a paused virtual machine), and that time says nothing about the disk. monitor.mu guards it.
type operation struct {
	step    time.Duration
	timer   *time.Timer
	stepped time.Time     // when the timer fired last
	age     time.Duration // at that time
}

// measureAge counts a freeze of any length as two steps.
func (op *operation) measureAge(now time.Time) time.Duration {
	return op.age + min(now.Sub(op.stepped), 2*op.step)
}

// space is the free space as last measured.
type space struct {
	free, size int64
	low, tight bool
}

// waitingCall is a call of Raft's that is repeated until the disk works.
type waitingCall struct {
	monitor *monitor
	err     error
}

func newMonitor(dir string, o *Options) *monitor {
	return &monitor{
		dir: dir, disk: o.Disk, options: o, changed: make(chan struct{}, 1),
		running: map[*operation]struct{}{}, waiting: map[*waitingCall]struct{}{},
	}
}

// write runs a write and reports how long it took. op is one of the operations of Disk.
func (m *monitor) write(op string, f func() error) error {
	took, err := m.watch(func() error {
		if err := m.disk.Before(op); err != nil {
			return err
		}
		return f()
	})
	if m.options.OnWrite != nil {
		m.options.OnWrite(op, took)
	}
	return err
}

// read runs a read. One that hangs stops Raft just like a write, so health sees it as well.
func (m *monitor) read(f func() error) error {
	_, err := m.watch(func() error {
		if err := m.disk.Before("read"); err != nil {
			return err
		}
		return f()
	})
	return err
}

// watch runs an operation that may hang, in view of health.
func (m *monitor) watch(f func() error) (took time.Duration, err error) {
	start := time.Now()
	op := &operation{step: min(m.options.SlowAfter, m.options.HungAfter) / stepsPerLimit, stepped: start}
	m.mu.Lock()
	m.running[op] = struct{}{}
	op.timer = time.AfterFunc(op.step, func() { m.countStep(op) })
	m.mu.Unlock()
	defer func() {
		took = time.Since(start)
		m.mu.Lock()
		defer m.mu.Unlock()
		op.timer.Stop()
		delete(m.running, op)
		if op.measureAge(time.Now()) > m.options.SlowAfter {
			m.slowUntil = time.Now().Add(m.options.SlowAfter) // or nobody would see an operation that ends between two looks
		}
	}()
	return 0, f()
}

// countStep adds the time since the last step to the age of an operation.
func (m *monitor) countStep(op *operation) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, running := m.running[op]; running {
		now := time.Now()
		op.age, op.stepped = op.measureAge(now), now
		op.timer.Reset(op.step)
	}
}

// wait registers a call that waits because of err, until done.
func (m *monitor) wait(err error) *waitingCall {
	c := &waitingCall{monitor: m, err: err}
	m.mu.Lock()
	m.waiting[c] = struct{}{}
	m.mu.Unlock()
	m.notify()
	return c
}

// failedAgain replaces the reason for waiting.
func (c *waitingCall) failedAgain(err error) {
	c.monitor.mu.Lock()
	c.err = err
	c.monitor.mu.Unlock()
}

func (c *waitingCall) done() {
	c.monitor.mu.Lock()
	delete(c.monitor.waiting, c)
	c.monitor.mu.Unlock()
	c.monitor.notify()
}

func (m *monitor) notify() {
	select {
	case m.changed <- struct{}{}:
	default:
	}
}

// snapshotEnded remembers why a snapshot was not written, or nil if one was.
func (m *monitor) snapshotEnded(err error) {
	m.mu.Lock()
	m.snapshotErr, m.leastFree = err, m.space.free
	m.mu.Unlock()
}

// pause waits until the next try is due. It returns false if stop is closed first.
func (m *monitor) pause(stop <-chan struct{}) bool {
	select {
	case <-time.After(m.options.RetryInterval):
		return true
	case <-stop:
		return false
	}
}

func (m *monitor) health() Health {
	m.mu.Lock()
	defer m.mu.Unlock()
	h := Health{SnapshotErr: m.snapshotErr, Free: m.space.free, Size: m.space.size, Low: m.space.low, Tight: m.space.tight}
	now := time.Now()
	for op := range m.running {
		h.Longest = max(h.Longest, op.measureAge(now))
	}
	h.Slow = h.Longest > m.options.SlowAfter || now.Before(m.slowUntil)
	h.Hung = h.Longest > m.options.HungAfter
	for c := range m.waiting {
		if h.WriteErr == nil || !h.NoSpace {
			h.WriteErr, h.NoSpace = c.err, isNoSpace(c.err)
		}
	}
	return h
}

// isNoSpace reports whether a write found the file system full, or the owner's quota used up.
func isNoSpace(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }
