package event

import (
	"runtime"
	"time"
)

// At partial load a loop waits thousands of times a second. The Go runtime's monitor takes the processor from a waiting
// loop if no other processor is idle, or if the loop has not called the scheduler for 10 ms. That wakes another thread,
// and the monitor then polls every 20 µs. So a gateway keeps a spare processor, and loops yield before the 10 ms end.
const yieldEvery = 8 * time.Millisecond

// yield lets other goroutines and threads run when that is due. It reports whether it has found events, which saves the wait.
func (p *poller) yield(l *Loop, idle bool) bool {
	spare := l.group.hasSpare.Load()
	if idle && spare {
		p.ep.offerCPU()
	}
	// Without a spare processor, a goroutine that is ready, such as a handshake, would wait for the monitor.
	needed := idle && p.ep.busy() && !spare
	if needed && p.findEvents() {
		return true
	}
	if needed || p.ep.busy() && l.now.Sub(p.yielded) > yieldEvery {
		p.yielded = l.now
		runtime.Gosched()
	}
	return needed && p.findEvents()
}

func (p *poller) findEvents() bool {
	p.ep.wait(0)
	return p.ep.n > 0
}
