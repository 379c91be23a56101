package event

import (
	"net/netip"

	"github.com/turnout-mqtt/turnout/proxy/internal/seam"
)

// This file connects the loops to the simulated sockets of the scale test; see package seam.

func isSimulated(fd int32) bool { return fd >= seam.FirstSocket }

func hasSimulatedSockets() bool { return seam.Sockets != nil }

func receiveSimulated(fd int32, p []byte) (int, error) {
	if n, ok := seam.Sockets.Receive(fd, p); ok {
		return n, nil
	}
	return 0, ErrAgain
}

// watchSimulated takes the place of the registration with epoll.
func (c *Conn) watchSimulated() {
	seam.Sockets.Watch(c.fd, func(ended bool) {
		events := fCanRead
		if ended {
			events |= fEnded
		}
		c.loop.Post(func() { c.signal(events) })
	})
}

func (l *Loop) dialSimulated(remote netip.AddrPort, h Handler) *Conn {
	c := l.adopt(socket{fd: seam.Sockets.Dial(remote)}, fCanWrite|fOptioned)
	c.SetHandler(h)
	return c
}

// simulatedAccepts is about the most connections that a loop accepts in a round with epoll. The others wait outside the
// loop, as in the kernel's queue, and not ahead of its sessions.
const simulatedAccepts = 128

// acceptSimulated starts or stops accepting simulated connections, if the process has any.
func (ln *Listener) acceptSimulated(on bool) {
	switch {
	case seam.Sockets == nil:
	case on:
		posted := make(chan struct{}, simulatedAccepts*len(ln.group.loops))
		seam.Sockets.Listen(func(fd int32, from netip.AddrPort) {
			l := ln.group.loops[int(from.Port())%len(ln.group.loops)]
			posted <- struct{}{}
			if !l.Post(func() { <-posted; ln.take(l, arrival{socket: socket{fd: fd}, remote: from}) }) {
				<-posted
			}
		})
	default:
		seam.Sockets.Listen(nil)
	}
}
