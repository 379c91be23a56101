package event

import (
	"fmt"
	"math"
	"os"
	"slices"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/turnout-mqtt/turnout/proxy/event/uring"
)

const haveEpoll = true

// epoll is the kernel's side of a loop. Sockets are registered once and edge-triggered, listeners level-triggered. An event's
// data is slot and generation of a connection; generation 0 stands for what is not one.
type epoll struct {
	fd, wakefd int32
	listeners  []*acceptor // by slot-1; nil: free
	n, last    int         // events of the present round, and of the one before
	events     [256]unix.EpollEvent
}

func newEpoll() (*epoll, error) {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create epoll: %w", err)
	}
	wakefd, err := unix.Eventfd(0, unix.EFD_CLOEXEC|unix.EFD_NONBLOCK)
	if err != nil {
		_ = unix.Close(fd)
		return nil, fmt.Errorf("create eventfd: %w", err)
	}
	e := &epoll{fd: int32(fd), wakefd: int32(wakefd)}
	if err := e.control(unix.EPOLL_CTL_ADD, e.wakefd, unix.EPOLLIN|unix.EPOLLET, 0, 0); err != nil {
		e.close()
		return nil, err
	}
	return e, nil
}

func (e *epoll) control(op int, fd int32, events, slot, gen uint32) error {
	ev := unix.EpollEvent{Events: events, Fd: int32(slot), Pad: int32(gen)}
	if _, _, errno := unix.RawSyscall6(unix.SYS_EPOLL_CTL, uintptr(e.fd), uintptr(op), uintptr(fd), uintptr(unsafe.Pointer(&ev)), 0, 0); errno != 0 {
		return os.NewSyscallError("epoll_ctl", errno)
	}
	return nil
}

func interest(c *Conn) uint32 {
	if c.has(fWantOut) {
		return unix.EPOLLIN | unix.EPOLLRDHUP | unix.EPOLLOUT | unix.EPOLLET
	}
	return unix.EPOLLIN | unix.EPOLLRDHUP | unix.EPOLLET
}

func (e *epoll) add(c *Conn) error {
	return e.control(unix.EPOLL_CTL_ADD, c.fd, interest(c), c.slot, c.gen)
}

// modify takes up what the connection is interested in now; what it is ready for already becomes an event.
func (e *epoll) modify(c *Conn) {
	_ = e.control(unix.EPOLL_CTL_MOD, c.fd, interest(c), c.slot, c.gen) // the socket is open and registered
}

// guestSlot marks the event of a nested epoll set. No connection or listener has this slot.
const guestSlot = math.MaxUint32

// nest adds the guest's set to this one, unwatched. It stays there, because adding it again would visit all its sockets.
func (e *epoll) nest(guest *epoll) error {
	return e.control(unix.EPOLL_CTL_ADD, guest.fd, 0, guestSlot, 0)
}

// watchGuest decides whether wait also returns while the guest's set has events.
func (e *epoll) watchGuest(guest *epoll, watch bool) {
	var events uint32
	if watch {
		events = unix.EPOLLIN
	}
	_ = e.control(unix.EPOLL_CTL_MOD, guest.fd, events, guestSlot, 0) // the set is open and nested
}

// guestHasEvents tells whether the last wait found events in the guest's set. Call it before dispatch.
func (e *epoll) guestHasEvents() bool {
	return slices.ContainsFunc(e.events[:e.n], func(ev unix.EpollEvent) bool { return uint32(ev.Fd) == guestSlot })
}

// wait fills events.
func (e *epoll) wait(d time.Duration) {
	ms := -1
	if d >= 0 {
		ms = int((d + time.Millisecond - 1) / time.Millisecond)
	}
	var n uintptr
	var errno unix.Errno
	if ms == 0 {
		n, _, errno = unix.RawSyscall6(unix.SYS_EPOLL_PWAIT, uintptr(e.fd), uintptr(unsafe.Pointer(&e.events)), uintptr(len(e.events)), 0, 0, 0)
	} else {
		n, _, errno = unix.Syscall6(unix.SYS_EPOLL_PWAIT, uintptr(e.fd), uintptr(unsafe.Pointer(&e.events)), uintptr(len(e.events)), uintptr(ms), 0, 0)
	}
	e.n = int(n)
	if errno != 0 { // EINTR: the loop comes back
		e.n = 0
	}
}

// busy tells whether the last round had events.
func (e *epoll) busy() bool { return e.last > 0 }

// busyRound is the number of events from which a loop offers its CPU. With fewer, a neighbour that keeps the CPU for
// its whole time slice would add to the latency at partial load.
const busyRound = 16

// offerCPU lets the threads that a busy round has woken run first, such as a broker or load balancer on this host.
// Otherwise the loop goes to sleep, and their first answer interrupts them for a batch of one. With a CPU to itself, or
// with a backlog, the loop goes on at once.
func (e *epoll) offerCPU() {
	if e.last >= busyRound && e.last < len(e.events) {
		_, _, _ = unix.RawSyscall(unix.SYS_SCHED_YIELD, 0, 0, 0)
	}
}

// dispatch serves the events of a round.
func (e *epoll) dispatch(l *Loop) {
	e.last = e.n
	for events := range slices.Chunk(e.events[:e.n], uring.MaxCalls) {
		if !l.batch.pays(len(events)) {
			serveEvents(l, events)
			continue
		}
		for i := range events {
			if c := findConn(l, &events[i]); c != nil && c.handler != nil && events[i].Events&unix.EPOLLIN != 0 {
				l.batch.planRead(c)
			}
		}
		l.batch.begin()
		serveEvents(l, events)
		l.batch.end()
	}
	for _, ev := range e.events[:e.n] {
		if ev.Pad == 0 && ev.Fd > 0 && int(ev.Fd) <= len(e.listeners) && e.listeners[ev.Fd-1] != nil {
			e.listeners[ev.Fd-1].accept(1 + e.n/2)
		}
	}
	e.n = 0
}

// findConn returns the connection of an event, or nil.
func findConn(l *Loop, ev *unix.EpollEvent) *Conn {
	c := l.conns.find(uint32(ev.Fd), uint32(ev.Pad))
	if c == nil || !c.has(fKnown) { // the second: of an earlier connection of the socket
		return nil
	}
	return c
}

func serveEvents(l *Loop, events []unix.EpollEvent) {
	for i := range events {
		ev := &events[i]
		c := findConn(l, ev)
		if c == nil {
			continue
		}
		var s flags
		if ev.Events&unix.EPOLLIN != 0 {
			s = fCanRead
		}
		if ev.Events&unix.EPOLLOUT != 0 {
			s |= fCanWrite
		}
		if ev.Events&unix.EPOLLRDHUP != 0 {
			s |= fEnded
		}
		if ev.Events&unix.EPOLLERR != 0 || ev.Events&unix.EPOLLHUP != 0 && !c.has(fFinSent) {
			s |= fEnded | fBroken
		} else if ev.Events&unix.EPOLLHUP != 0 { // both have ended their streams
			s |= fEnded
		}
		c.signal(s)
	}
}

// wake makes wait return. The counter of the eventfd is never read: each write is an edge.
func (e *epoll) wake() {
	one := [8]byte{0: 1}
	_, _, _ = unix.RawSyscall(unix.SYS_WRITE, uintptr(e.wakefd), uintptr(unsafe.Pointer(&one)), 8)
}

func (e *epoll) close() {
	sysClose(e.wakefd)
	sysClose(e.fd)
}
