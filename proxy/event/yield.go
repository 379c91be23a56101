package event

import (
	"runtime"
	"time"
	_ "unsafe" // for go:linkname
)

// At partial load a loop waits thousands of times a second. The Go runtime's monitor takes the processor from a waiting
// loop if no other processor is idle, or if the loop has not called the scheduler for 10 ms. That wakes another thread,
// and the monitor then wakes some 60 times in a row. So a gateway keeps spare processors, and a loop with traffic calls
// the scheduler before the 10 ms end.
const (
	// yieldEvery and shortWait together stay below the 10 ms.
	yieldEvery = time.Millisecond
	shortWait  = 8 * time.Millisecond
	// idleAfter is the time without events after which short waits cost more than they save.
	idleAfter = 250 * time.Millisecond
	// timeSlice is how long a loop with a backlog keeps its processor when there is no spare one.
	timeSlice = 8 * time.Millisecond
	// heavyRound is a round after which the loop goes on with whichever processor is free first. With goyield it would wait
	// for all goroutines that the round has woken, and a processor that only helps the collector would not take it over.
	heavyRound = time.Millisecond
	// connectGrace is how long a loop does not offer its CPU after a new connection.
	connectGrace = 10 * time.Millisecond
)

// goyield is runtime.Gosched without waking a thread for an idle processor. The runtime keeps it available to other
// packages; see go.dev/issue/67401.
//
//go:linkname goyield runtime.goyield
func goyield()

// keepProcessor prepares a wait of d while there are spare processors. It returns how long the loop may wait.
func (p *poller) keepProcessor(now time.Time, lastRound, d time.Duration) time.Duration {
	if p.ep.busy() {
		p.lastEvent = now
	}
	if now.Sub(p.yielded) > yieldEvery {
		if p.yielded = now; lastRound < heavyRound {
			goyield()
		} else {
			runtime.Gosched()
		}
	}
	if (d < 0 || d > shortWait) && now.Sub(p.lastEvent) < idleAfter {
		return shortWait
	}
	return d
}

// mayOfferCPU reports whether larger rounds are worth a delay. They save nothing without batches, and a CONNECT takes
// several rounds, so its delays would add up.
func (l *Loop) mayOfferCPU() bool {
	return l.batch.ring != nil && l.now.Sub(l.lastNewConn) > connectGrace
}

// shareProcessor prepares a wait of d without spare processors. It lets ready goroutines run, such as handshakes, which
// would otherwise wait for the monitor. It reports whether it has found events, which saves the wait.
func (p *poller) shareProcessor(now time.Time, d time.Duration) bool {
	if !p.ep.busy() {
		return false
	}
	idle := d != 0
	if idle && p.findEvents() {
		return true
	}
	if idle || now.Sub(p.yielded) > timeSlice {
		p.yielded = now
		runtime.Gosched()
	}
	return idle && p.findEvents()
}

func (p *poller) findEvents() bool {
	p.ep.wait(0)
	return p.ep.n > 0
}
