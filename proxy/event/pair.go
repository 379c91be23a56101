package event

import "time"

const (
	// A pair shares a goroutine after a window in which its loops together worked between these shares of the time.
	// Below them, the loops rarely wake together, and sharing only adds a system call to each round of the guest.
	pairWindow                   = 500 * time.Millisecond
	minSharedLoad, maxSharedLoad = 0.05, 0.4
	// splitAbove is how much longer than it waits a shared goroutine may work before the pair splits.
	splitAbove = 10 * time.Millisecond
	// maxPairs leaves room for an upgrade: Linux lets a listening socket be in 500 nested epoll sets.
	maxPairs = 128
)

// pair is two loops that share one goroutine at partial load. A wake-up costs more than a message, and one
// goroutine wakes less often than two. No connection moves: the host's epoll set contains the guest's, and the host's
// goroutine runs the rounds of both loops while the guest's is parked.
type pair struct {
	host, guest *Loop
	split       chan struct{} // returns the guest loop to its own goroutine

	joined bool // on the host's goroutine: the guest's is parked

	// On the goroutine that runs the guest.
	windowStart time.Time
	workBefore  time.Duration // of both loops, at windowStart
	shouldShare bool          // by the last window
}

// pairLoops gives each loop of the first half a guest from the second. A loop that the kernel cannot pair stays alone.
func (g *Group) pairLoops() {
	half := (len(g.loops) + 1) / 2
	for i, guest := range g.loops[half:] {
		if host := g.loops[i]; i < maxPairs && host.poll.ep != nil && host.poll.ep.nest(guest.poll.ep) == nil {
			host.pair = &pair{host: host, guest: guest, split: make(chan struct{}), windowStart: guest.now}
			guest.pair = host.pair
		}
	}
}

// shareGoroutine runs between two rounds on the goroutine of either loop. It returns when the pair is split.
func (p *pair) shareGoroutine(l *Loop) {
	switch {
	case l == p.host && p.joined:
		p.serveBoth()
		p.joined = false
		p.split <- struct{}{}
	case l == p.guest && !l.closed && p.sharingPays(l.now):
		if p.host.Post(func() { p.joined = true }) {
			<-p.split
		}
		p.startWindow(l.now, false)
	}
}

// sharingPays judges the load of the last window. A window ends with the guest's first round after pairWindow.
func (p *pair) sharingPays(now time.Time) bool {
	if window := now.Sub(p.windowStart); window >= pairWindow {
		load := (p.sumWork() - p.workBefore).Seconds() / window.Seconds()
		p.startWindow(now, load >= minSharedLoad && load <= maxSharedLoad)
	}
	return p.shouldShare
}

func (p *pair) startWindow(now time.Time, share bool) {
	p.windowStart, p.workBefore, p.shouldShare = now, p.sumWork(), share
}

func (p *pair) sumWork() time.Duration {
	return time.Duration(p.host.work.Load() + p.guest.work.Load())
}

// serveBoth runs the rounds of both loops until one of them closes, or the load changes.
func (p *pair) serveBoth() {
	host, guest := p.host, p.guest
	host.poll.ep.watchGuest(guest.poll.ep, true)
	defer host.poll.ep.watchGuest(guest.poll.ep, false)

	var excess time.Duration // work that no wait has made up for
	waitStart := time.Now()
	for excess < splitAbove && !host.closed && !guest.closed && p.sharingPays(guest.now) {
		guest.asleep.Store(true) // before sleep looks for posted functions; see poller.wait
		host.poll.wait(host, shorterWait(host.sleep(), guest.sleep()))
		guest.asleep.Store(false)

		guestHasEvents := host.poll.ep.guestHasEvents()
		work := host.serveRound()
		if guestHasEvents {
			guest.poll.ep.wait(0)
		}
		work += guest.serveRound()

		excess = max(excess-host.now.Sub(waitStart), 0) + work
		waitStart = host.now.Add(work)
	}
}

// shorterWait compares two results of Loop.sleep.
func shorterWait(a, b time.Duration) time.Duration {
	if a < 0 || b < 0 {
		return max(a, b)
	}
	return min(a, b)
}
