package event

import (
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/internal/seam"
	"github.com/turnout-mqtt/turnout/proxy/tlsrecord"
)

// Loop is one event loop. Its callbacks run one at a time. They must not wait for another loop, which may be on the
// same goroutine.
type Loop struct {
	group *Group
	index int
	poll  *poller
	conns table
	load  atomic.Int64 // connections, for the balance of accepting
	pair  *pair        // nil: the loop never shares a goroutine
	meter seam.Meter   // nil outside the scale test

	recentRounds atomic.Int64 // see Group.adjustProcessors
	work         atomic.Int64 // nanoseconds in rounds

	// Only for the goroutine that runs the rounds.
	now    time.Time
	round  uint32
	took   time.Duration // by the last round
	timers wheel
	ready  []*Conn // asked for another call, see Conn.queue
	spare  []*Conn // the other array of ready
	fresh  []*Conn // not yet known to epoll
	youth  youth
	spares spares
	batch  batch
	buffer [bulkBytes]byte
	// records are TLS records that wait for others, and gathering is the connection that writes them; see records.go.
	records   []byte
	gathering *Conn
	encrypted int              // see Conn.ReadCounting
	ciphers   *tlsrecord.Cache // nil until a connection needs it

	batched []func() // see postBatched

	accepted     *Conn // while its accept runs; acceptedFrom is its peer
	acceptedFrom netip.AddrPort
	lastNewConn  time.Time // when the loop last accepted or dialled

	asleep  atomic.Bool    // the poller may be waiting
	waiting atomic.Bool    // posted is not empty
	wakers  sync.WaitGroup // still need the poller; it grows only under mu, before closed

	mu      sync.Mutex // guards the four below
	posted  []func()
	ran     []func() // the other array of posted
	stopped bool     // asked to
	closed  bool     // Post refuses; only a round sets it, so its goroutine needs no lock to read it
}

func newLoop(g *Group, index int) (*Loop, error) {
	l := &Loop{group: g, index: index, now: time.Now()}
	l.timers.began = l.now
	p, err := newPoller(g.opts.Portable)
	if err != nil {
		return nil, err
	}
	l.poll = p
	if seam.MeterLoop != nil {
		l.meter = seam.MeterLoop(l.Post)
	}
	return l, nil
}

// Index is the loop's place in Group.Loops.
func (l *Loop) Index() int { return l.index }

// Now is the time of the present round, with a monotonic reading.
func (l *Loop) Now() time.Time { return l.now }

// Buffer is a scratch buffer of BufferBytes that everything on the loop shares. Its contents are valid until the callback
// that asked for it returns, or until its next use.
func (l *Loop) Buffer() []byte { return l.buffer[:BufferBytes:BufferBytes] }

// Arm sets the timer, or moves it if it is armed. The resolution is 10 ms, and it never fires early. On the loop only.
func (l *Loop) Arm(t *Timer, at time.Time) { l.timers.arm(t, at) }

// Disarm makes sure that the timer does not fire. On the loop only.
func (l *Loop) Disarm(t *Timer) { l.timers.disarm(t) }

// Post has f run on the loop, from any goroutine. False: the loop is closed, f will not run.
func (l *Loop) Post(f func()) bool {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return false
	}
	l.posted = append(l.posted, f)
	l.waiting.Store(true)
	l.unlockAndWake()
	return true
}

// IsBehind reports whether posted functions will keep the loop busy for several rounds. Any goroutine may call it.
func (l *Loop) IsBehind() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.posted) > 2*maxPosted
}

// unlockAndWake releases mu, and then gets the loop out of its wait. The kernel often lets the woken thread run at once,
// in place of the caller. The loop would then wait for the lock until the caller gets a CPU again.
func (l *Loop) unlockAndWake() {
	if l.closed || !l.asleep.CompareAndSwap(true, false) {
		l.mu.Unlock()
		return
	}
	l.wakers.Add(1)
	l.mu.Unlock()
	l.poll.wake()
	l.wakers.Done()
}

func (l *Loop) stop() {
	l.mu.Lock()
	l.stopped = true
	l.waiting.Store(true)
	l.unlockAndWake()
}

// run is the loop's goroutine.
func (l *Loop) run() {
	for !l.closed {
		l.poll.wait(l, l.sleep())
		l.serveRound()
		if l.pair != nil {
			l.pair.shareGoroutine(l)
		}
	}
	l.conns.each(func(c *Conn) { c.Close() })
	l.dropSpares()
	l.batch.close()
	l.wakers.Wait()
	l.poll.close()
}

// serveRound serves the events, then the connections that asked for another call, once each, then what was posted and
// what is due, so that nothing of these starves another. It returns how long that took.
func (l *Loop) serveRound() time.Duration {
	if l.meter != nil {
		l.meter.BeginRound()
		defer l.meter.EndRound()
	}
	l.now = time.Now()
	l.round++
	l.poll.dispatch(l)
	l.serveReady()
	if l.waiting.Load() {
		l.runPosted()
		l.runBatched()
	}
	if !l.closed {
		l.timers.advance(l.now)
		l.register()
	}
	took := time.Since(l.now)
	l.took = took
	if l.work.Add(int64(took)); took > longRound {
		l.recentRounds.Add(int64(took / longRound))
	}
	return took
}

// sleep tells how long to wait for events; 0: not at all, negative: until there is one.
func (l *Loop) sleep() time.Duration {
	if len(l.ready) > 0 || l.waiting.Load() {
		return 0
	}
	return l.timers.wait(l.now)
}

func (l *Loop) serveReady() {
	if len(l.ready) == 0 {
		return
	}
	round := l.ready
	l.ready = l.spare[:0]
	for i, c := range round {
		round[i] = nil
		c.flags &^= fQueued
		c.deliver()
	}
	l.spare = round[:0]
}

// maxPosted is how many posted functions run in one round. A stop posts one for each session.
const maxPosted = 256

// runPosted runs what was posted and closes a loop that has to stop. What was posted before that still runs.
func (l *Loop) runPosted() {
	l.mu.Lock()
	round := l.posted
	if len(round) > maxPosted && !l.stopped {
		round, l.posted = append(l.ran[:0], round[:maxPosted]...), dropFirst(round, maxPosted)
	} else {
		l.posted = l.ran[:0]
		l.closed = l.stopped
		l.waiting.Store(false)
	}
	l.mu.Unlock()
	for i, f := range round {
		round[i] = nil
		f()
	}
	if cap(round) > 1024 {
		round = nil
	}
	l.mu.Lock()
	l.ran = round[:0]
	l.mu.Unlock()
}

// dropFirst returns a list without its first n functions. A short rest leaves the large array to the collector.
func dropFirst(posted []func(), n int) []func() {
	clear(posted[:n])
	if posted = posted[n:]; len(posted) <= n {
		return append([]func(){}, posted...)
	}
	return posted
}

// register makes connections of this round known to the poller. It comes late so that what could be read and sent at once
// causes no event.
func (l *Loop) register() {
	for i, c := range l.fresh {
		l.fresh[i], l.lastNewConn = nil, l.now
		if c.flags&fClosed == 0 {
			c.register()
		}
	}
	l.fresh = l.fresh[:0]
}
