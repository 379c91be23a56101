package agent

import (
	"bytes"
	"runtime"
	"strconv"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// probePause is the time between two tests of how soon a loop answers. They find pauses between its rounds.
	probePause = 40 * time.Millisecond
	// minReported keeps ordinary rounds off the link.
	minReported = time.Millisecond
)

// Meter implements seam.Meter. It keeps each round on one thread, so that the kernel's counters for that thread tell the
// loop's own work from its wait for a CPU.
type Meter struct {
	link         *Link
	files        map[int]int // by thread: the descriptor of its schedstat
	began        time.Time
	work, queued time.Duration // of the thread, at began
}

// StartMeter measures the loop with this Post until the loop closes.
func StartMeter(link *Link, post func(func()) bool) *Meter {
	m := &Meter{link: link, files: map[int]int{}}
	go m.probeLoop(post)
	return m
}

func (m *Meter) BeginRound() {
	runtime.LockOSThread()
	m.queued, m.work, m.began = m.readQueueTime(), readThreadTime(), time.Now()
}

func (m *Meter) EndRound() {
	defer runtime.UnlockOSThread()
	if took := time.Since(m.began); took >= minReported {
		m.reportTime(Work, readThreadTime()-m.work)
		m.reportTime(Round, took-(m.readQueueTime()-m.queued))
		m.reportTime(Pause, took)
	}
}

func (m *Meter) reportTime(kind Kind, d time.Duration) {
	if d >= minReported {
		m.link.Send(kind, 0, uint32(d.Microseconds()))
	}
}

// probeLoop runs until the loop closes.
func (m *Meter) probeLoop(post func(func()) bool) {
	for range time.Tick(probePause) {
		if asked := time.Now(); !post(func() { m.reportTime(Pause, time.Since(asked)) }) {
			return
		}
	}
}

// readThreadTime makes a raw call. In another, the runtime could take the loop's processor, and the meter would cause a pause.
func readThreadTime() time.Duration {
	var t unix.Timespec
	_, _, _ = unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_THREAD_CPUTIME_ID, uintptr(unsafe.Pointer(&t)), 0)
	return time.Duration(t.Nano())
}

// readQueueTime returns how long this thread has waited for a CPU, 0 if the kernel does not tell.
func (m *Meter) readQueueTime() time.Duration {
	thread := unix.Gettid()
	fd, ok := m.files[thread]
	if !ok {
		fd, _ = unix.Open("/proc/thread-self/schedstat", unix.O_RDONLY|unix.O_CLOEXEC, 0)
		m.files[thread] = fd
	}
	var line [64]byte
	n, _ := unix.Pread(fd, line[:], 0)
	_, rest, _ := bytes.Cut(line[:max(n, 0)], []byte(" "))
	field, _, _ := bytes.Cut(rest, []byte(" "))
	nanoseconds, _ := strconv.Atoi(string(field))
	return time.Duration(nanoseconds)
}
