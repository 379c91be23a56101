//go:build linux

package main

import (
	"container/heap"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// mode decides what the sessions of one worker do. All calls come on the worker's loop.
type mode interface {
	start()             // open what is to be open
	begin()             // everybody is ready: the load starts
	tick() (wait int64) // after each round; when it wants to be called again at the latest, as clock, 0 = any time
	accepted(s *session)
	packet(s *session, packet []byte) // after CONNACK
	writable(s *session)              // everything held was sent, after CONNACK
	ended(s *session, why string)     // the connection is closed, whether it got a CONNACK or not; must not connect before the next tick
}

// muteMode is a mode some of whose sessions only wait for their end.
type muteMode interface {
	muteReady(s *session, events uint32)
}

// counts is what a worker has seen since it started.
type counts struct {
	Attempts uint64 `json:"attempts"` // connections begun
	Connects uint64 `json:"connects"` // CONNACKs with success
	Resumed  uint64 `json:"resumed"`  // of these, after a resumed TLS handshake
	Sent     uint64 `json:"sent"`     // PUBLISH and PINGREQ
	Received uint64 `json:"received"` // their answers, or echoes
	Lost     uint64 `json:"lost"`     // sessions that ended after their CONNACK, not by our doing
	Bytes    uint64 `json:"bytes"`    // stall: written
}

// progress is what the run sees of its workers while they work.
type progress struct {
	counts
	Open     int    `json:"open"`
	Measured uint64 `json:"measured"` // operations in the window
	Errors   uint64 `json:"errors"`
	Ready    bool   `json:"ready"`
	Done     bool   `json:"done"`
}

// Values of a histogram are microseconds, from 1 to an hour, with three digits.
const (
	histogramMax    = int64(time.Hour / time.Microsecond)
	histogramDigits = 3
)

// maxSeconds bounds the series of operations per second.
const maxSeconds = 24 * 3600

// longestWait is how long a worker sleeps at most, so that progress is seen.
const longestWait = int64(50 * time.Millisecond)

// worker is one loop with its sessions and counters. run owns all of it; other goroutines use progress, post and stop.
type worker struct {
	*recipe
	share
	l         *loop
	m         mode
	id        []byte
	nextLocal int
	waiting   laterHeap

	counts    counts
	errors    map[string]uint64
	errorSum  uint64
	isReady   bool
	isDone    bool
	measuring bool
	from      int64 // clock at the start of the window
	measured  uint64
	latency   *hdrhistogram.Histogram
	perSecond []uint64
	window    float64 // seconds measured

	stopped   atomic.Bool
	published int64
	mu        sync.Mutex
	seen      progress
}

func newWorker(r *recipe, s share) (*worker, error) {
	l, err := newLoop(time.Duration(r.Timeout), r.alone)
	if err != nil {
		return nil, err
	}
	w := &worker{
		recipe: r, share: s, l: l,
		errors:  map[string]uint64{},
		latency: hdrhistogram.New(1, histogramMax, histogramDigits),
	}
	switch r.Mode {
	case modeConnect:
		w.m = newConnectMode(w)
	case modeIdle:
		w.m = newIdleMode(w)
	case modePublish:
		w.m = newPublishMode(w)
	case modeStorm:
		w.m = newStormMode(w)
	case modeStall:
		w.m = newStallMode(w)
	default:
		w.m = newSilentMode(w)
	}
	return w, nil
}

// run works until stop, then closes every session. The error is one of epoll.
func (w *worker) run() error {
	defer w.l.close()
	w.m.start()
	for !w.stopped.Load() {
		at := w.m.tick()
		if at == 0 || at > w.l.now+longestWait {
			at = w.l.now + longestWait
		}
		if len(w.waiting) > 0 {
			at = min(at, w.waiting[0].at)
		}
		if err := w.l.round(time.Duration(at - clock())); err != nil {
			return err
		}
		for len(w.waiting) > 0 && w.waiting[0].at <= w.l.now {
			next := heap.Pop(&w.waiting).(later)
			next.s.connect(next.s.index, next.since)
		}
		if w.l.now-w.published >= longestWait {
			w.publish()
		}
	}
	w.publish()
	return nil
}

func (w *worker) publish() {
	w.published = w.l.now
	w.mu.Lock()
	w.seen = progress{counts: w.counts, Open: w.l.open, Measured: w.measured, Errors: w.errorSum, Ready: w.isReady, Done: w.isDone}
	w.mu.Unlock()
}

// progress is what was published last; any goroutine.
func (w *worker) progress() progress {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.seen
}

// measure opens the window, once.
func (w *worker) measure() {
	if !w.measuring {
		w.measuring, w.from = true, clock()
	}
}

// stop closes the window and ends run.
func (w *worker) stop() {
	if w.measuring {
		w.measuring, w.window = false, float64(clock()-w.from)/1e9
	}
	w.stopped.Store(true)
}

// failed counts a failure.
func (w *worker) failed(kind string) {
	w.errors[kind]++
	w.errorSum++
}

// done counts one operation that was due at since and ended now.
func (w *worker) done(since, now int64) {
	if !w.measuring {
		return
	}
	_ = w.latency.RecordValue(max(1, min((now-since)/1000, histogramMax)))
	w.add(1, now)
}

// add counts n operations that have no latency.
func (w *worker) add(n uint64, now int64) {
	if !w.measuring {
		return
	}
	w.measured += n
	second := int((now - w.from) / int64(time.Second))
	for len(w.perSecond) <= second && second < maxSeconds {
		w.perSecond = append(w.perSecond, 0)
	}
	if second < len(w.perSecond) {
		w.perSecond[second] += n
	}
}

// local is the next address to connect from, nil for any.
func (w *worker) local() *address {
	if len(w.locals) == 0 {
		return nil
	}
	w.nextLocal++
	return w.locals[w.nextLocal%len(w.locals)]
}

// rate is this worker's part of the rate, in operations a second.
func (w *worker) rate() float64 { return w.Rate / float64(w.count) }

// inFlight is this worker's part of --connections; 0 = one for each client.
func (w *worker) inFlight() int { return w.of(w.Connections) }

// connectLater opens s again after wait; since is when the client first wanted to be in.
func (w *worker) connectLater(s *session, wait time.Duration, since int64) {
	heap.Push(&w.waiting, later{at: w.l.now + int64(wait), since: since, s: s})
}

// later is a session that waits for its next attempt.
type later struct {
	at, since int64
	s         *session
}

type laterHeap []later

func (h laterHeap) Len() int           { return len(h) }
func (h laterHeap) Less(i, j int) bool { return h[i].at < h[j].at }
func (h laterHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *laterHeap) Push(x any)        { *h = append(*h, x.(later)) }
func (h *laterHeap) Pop() any {
	old := *h
	last := old[len(old)-1]
	*h = old[:len(old)-1]
	return last
}

// schedule says when operations of a rated load are due. They come in bursts at whole milliseconds after the start, so that a burst costs one
// wake-up; within it all are due at once.
type schedule struct {
	start int64
	rate  float64 // a second
	given uint64
}

// next takes one operation that is due at now; since is when it was due. ok false: none is, and the next burst is at since.
func (s *schedule) next(now int64) (since int64, ok bool) {
	const grain = int64(time.Millisecond)
	at := s.start + (int64(float64(s.given)/s.rate*1e9)+grain-1)/grain*grain
	if at > now {
		return at, false
	}
	s.given++
	return at, true
}
