package event

import (
	"net"
	"net/netip"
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
	errs := make([]error, len(ln.group.loops))
	ln.group.each(func(l *Loop) { errs[l.index] = l.poll.ep.attach(l, ln) })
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

// accept takes up to n connections. Those that are left wake a loop again.
func (a *acceptor) accept(n int) {
	for range n {
		if a.ln.closed.Load() {
			return
		}
		fd, err := sysAccept(a.ln.fd, &a.from)
		if err == ErrAgain {
			return
		}
		if err != nil {
			a.fail(err)
			return
		}
		a.pause = 0
		a.give(socket{fd: fd}, a.from.get())
	}
}

// give hands the connection to the loop that should have it.
func (a *acceptor) give(s socket, from netip.AddrPort) {
	to := a.ln.group.lighter(a.loop)
	if to == a.loop {
		a.ln.take(to, s, from)
		return
	}
	ln := a.ln
	to.load.Add(1) // from now on, or the next ones would be given to it as well before it comes to this one
	if !to.Post(func() { to.load.Add(-1); ln.take(to, s, from) }) {
		to.load.Add(-1)
		s.close()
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
