package event

import (
	"runtime"
	"time"
)

const (
	// loadWindow is how often the number of processors may change. Each change stops the world for a moment.
	loadWindow = 500 * time.Millisecond
	// minRounds is how many rounds in a window are worth a spare processor.
	minRounds = 100
	// longRound is the time after which a round counts again. Overloaded loops make few rounds, and must not lose the spare
	// processor for that.
	longRound = time.Millisecond
	// roundsPerHandshake weighs the two loads. With a spare processor, the goroutine of a handshake wakes another
	// thread at each step, which costs about as much as this many rounds save.
	roundsPerHandshake = 20
)

func needsSpareProcessor(rounds, handshakes int64) bool {
	return rounds >= minRounds+roundsPerHandshake*handshakes
}

// adjustProcessors keeps more Go processors than loops while these mostly relay; yield.go says why.
func (g *Group) adjustProcessors() {
	defer g.setSpareProcessor(false)
	for {
		select {
		case <-g.servers.closed:
			return
		case <-time.After(time.Until(time.Now().Add(loadWindow).Round(loadWindow))): // shares a wake-up with other tasks
		}
		var rounds int64
		for _, l := range g.loops {
			rounds += l.recentRounds.Swap(0)
		}
		g.setSpareProcessor(needsSpareProcessor(rounds, g.recentHandshakes.Swap(0)))
		if rounds == 0 {
			g.waitForRound()
		}
	}
}

// waitForRound returns when a loop has made a round, or the group closes.
func (g *Group) waitForRound() {
	resume := make(chan struct{})
	g.resumeAdjusting.Store(&resume)
	select {
	case <-resume:
	case <-g.servers.closed:
	}
}

// countRound records a round for adjustProcessors, and wakes it if it waits for one.
func (l *Loop) countRound() {
	l.recentRounds.Add(1)
	if resume := l.group.resumeAdjusting.Load(); resume != nil && l.group.resumeAdjusting.CompareAndSwap(resume, nil) {
		close(*resume)
	}
}

func (g *Group) setSpareProcessor(spare bool) {
	switch {
	case g.hasSpare.Swap(spare) == spare:
	case spare:
		// The loops keep their processors, so the garbage collector and all other goroutines need the spare ones.
		runtime.GOMAXPROCS(countProcessors(len(g.loops)))
	default:
		runtime.GOMAXPROCS(len(g.loops))
	}
}

// countProcessors returns the number of Go processors, including the spare ones. The collector takes a quarter of them.
// With 3 or 6, it takes that as a share of each processor's time, and keeps a loop waiting until it has had its share.
func countProcessors(loops int) int {
	n := loops + max(1, loops/2)
	if n == 3 || n == 6 {
		n++
	}
	return n
}
