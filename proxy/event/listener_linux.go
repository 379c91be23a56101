package event

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

// acceptor is a listener in one loop's set.
type acceptor struct {
	ln    *Listener
	loop  *Loop
	slot  uint32
	pause time.Duration
	again Timer
	from  address
}

// attach takes the socket away from Go's own poller, which would wake as well, and puts it into every loop's set. A new
// connection wakes one of the loops (EPOLLEXCLUSIVE).
func (ln *Listener) attach() error {
	raw, err := ln.ln.(*net.TCPListener).SyscallConn()
	if err != nil {
		return err
	}
	var fd int
	if e := raw.Control(func(old uintptr) { fd, err = unix.FcntlInt(old, unix.F_DUPFD_CLOEXEC, 0) }); e != nil || err != nil {
		return firstError(e, err)
	}
	ln.fd = int32(fd)
	err = ln.ln.Close() // the duplicate goes on listening
	ln.ln = nil
	if err != nil {
		return err
	}
	return ln.startAccepting()
}

// startAccepting sets all options of the socket, which may come from another process, and adds it to the loops.
func (ln *Listener) startAccepting() error {
	// What it accepts inherits the options.
	if err := setInt(ln.fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1); err != nil {
		return err
	}
	if err := sysOptions(ln.fd, &ln.group.opts); err != nil {
		return err
	}
	deferSeconds := 0
	if ln.opts.DeferAccept {
		deferSeconds = 1
	}
	if err := setInt(ln.fd, unix.IPPROTO_TCP, unix.TCP_DEFER_ACCEPT, deferSeconds); err != nil {
		return err
	}
	// Linux offers a connection to the sets in the order in which they were added, up to the first with a waiting thread.
	// The hosts of pairs come first, or a connection would wake every pair through its guest.
	errs := make([]error, len(ln.group.loops))
	ln.group.each(func(l *Loop) { errs[l.index] = l.poll.ep.attach(l, ln) })
	ln.acceptSimulated(true)
	return firstError(errs...)
}

func firstError(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

func (e *epoll) attach(l *Loop, ln *Listener) error {
	a := &acceptor{ln: ln, loop: l}
	a.again.Fire = a.resume
	slot := 0
	for slot < len(e.listeners) && e.listeners[slot] != nil {
		slot++
	}
	if slot == len(e.listeners) {
		e.listeners = append(e.listeners, nil)
	}
	e.listeners[slot], a.slot = a, uint32(slot+1)
	return a.enable()
}

func (e *epoll) detach(ln *Listener) {
	for i, a := range e.listeners {
		if a != nil && a.ln == ln {
			a.disable()
			a.loop.Disarm(&a.again)
			e.listeners[i] = nil
		}
	}
}

func (a *acceptor) enable() error {
	return a.loop.poll.ep.control(unix.EPOLL_CTL_ADD, a.ln.fd, unix.EPOLLIN|unix.EPOLLEXCLUSIVE, a.slot, 0)
}

func (a *acceptor) disable() {
	_ = a.loop.poll.ep.control(unix.EPOLL_CTL_DEL, a.ln.fd, 0, 0, 0) // fails when it is paused already
}

// maxArrivals is how many accepted sockets go to one loop together, where they share a batch.
const maxArrivals = 16

// accept takes up to n connections. Those that are left wake a loop again.
func (a *acceptor) accept(n int) {
	arrivals := make([]arrival, 0, maxArrivals)
	for ; n > 0 && !a.ln.closed.Load(); n-- {
		fd, err := sysAccept(a.ln.fd, &a.from)
		if err != nil {
			if err != ErrAgain {
				a.fail(err)
			}
			break
		}
		a.pause = 0
		if arrivals = append(arrivals, arrival{socket: socket{fd: fd}, remote: a.from.get()}); len(arrivals) == maxArrivals {
			a.give(arrivals)
			arrivals = arrivals[:0]
		}
	}
	if len(arrivals) > 0 {
		a.give(arrivals)
	}
}

// give hands the connections to the loop that should have them.
func (a *acceptor) give(arrivals []arrival) {
	to := a.ln.group.lighter(a.loop)
	if to == a.loop {
		a.ln.take(to, arrivals...)
		return
	}
	ln, n, passed := a.ln, int64(len(arrivals)), make([]arrival, len(arrivals))
	copy(passed, arrivals)
	to.load.Add(n) // from now on, or the next ones would be given to it as well before it comes to these
	if !to.Post(func() { to.load.Add(-n); ln.take(to, passed...) }) {
		to.load.Add(-n)
		for _, lost := range passed {
			lost.socket.close()
		}
	}
}

func (a *acceptor) fail(err error) {
	a.loop.dropSpares()
	a.pause = min(max(2*a.pause, firstPause), lastPause)
	a.disable()
	a.loop.Arm(&a.again, a.loop.now.Add(a.pause))
	if a.ln.failed != nil {
		a.ln.failed(err, a.pause)
	}
}

func (a *acceptor) resume() {
	if err := a.enable(); err != nil {
		a.fail(err)
	}
}
