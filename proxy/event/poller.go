package event

import "time"

// poller waits for a loop: with epoll, or without a kernel's help, when connections post their events.
type poller struct {
	ep    *epoll // nil: portable
	kick  chan struct{}
	timer *time.Timer

	yielded   time.Time // when the loop last called the scheduler
	lastEvent time.Time
}

func newPoller(portable bool) (*poller, error) {
	if haveEpoll && !portable {
		ep, err := newEpoll()
		return &poller{ep: ep}, err
	}
	p := &poller{kick: make(chan struct{}, 1), timer: time.NewTimer(0)}
	p.timer.Stop()
	return p, nil
}

// wait waits for events, for l.unlockAndWake, or for d to pass; a negative d does not pass.
func (p *poller) wait(l *Loop, d time.Duration) {
	l.countRound()
	switch {
	case p.ep == nil:
	case l.group.hasSpare.Load():
		if d != 0 && l.mayOfferCPU() {
			p.ep.offerCPU()
		}
		d = p.keepProcessor(l.now, l.took, d)
	case p.shareProcessor(l.now, d):
		return
	}
	if d != 0 {
		// A Post that comes before the store is seen by the load, one that comes after it finds the loop asleep.
		l.asleep.Store(true)
		if l.waiting.Load() {
			d = 0
		}
	}
	switch {
	case p.ep != nil:
		p.ep.wait(d)
	case d < 0:
		<-p.kick
	case d > 0:
		p.timer.Reset(d)
		select {
		case <-p.kick:
		case <-p.timer.C:
		}
		p.timer.Stop()
	}
	l.asleep.Store(false)
}

func (p *poller) dispatch(l *Loop) {
	if p.ep != nil {
		p.ep.dispatch(l)
	}
}

func (p *poller) wake() {
	if p.ep != nil {
		p.ep.wake()
		return
	}
	select {
	case p.kick <- struct{}{}:
	default:
	}
}

func (p *poller) close() {
	if p.ep != nil {
		p.ep.close()
	}
}
