// Package seam is where the scale test reaches into the event loops. Its variables are nil in the shipped program. Only
// a build with the tag "scale" sets them, before main runs. They are package state because they stand in for the
// kernel, which a whole process shares.
package seam

import "net/netip"

// Sockets replaces the sockets of devices and brokers. It needs epoll, one plain listener, and io_uring turned off.
var Sockets Network

// MeterLoop is called for each new event loop, with the loop's Post.
var MeterLoop func(post func(func()) bool) Meter

// FirstSocket is the lowest number of a simulated socket. No real descriptor is that high, so the system calls that
// Network lacks, such as those for options, fail without harm.
const FirstSocket = 1 << 30

// Network plays the kernel and the peers of simulated sockets. Any goroutine may call it.
type Network interface {
	// Listen has new connections passed to accept. nil stops that, and waits for a running accept.
	Listen(accept func(fd int32, from netip.AddrPort))
	// Dial returns a connected socket.
	Dial(to netip.AddrPort) int32
	// Watch has ready called whenever bytes or the peer's end arrive, and at once if they are waiting.
	Watch(fd int32, ready func(ended bool))
	// Receive reads like recv(2). ok is false if that would block.
	Receive(fd int32, p []byte) (n int, ok bool)
	Send(fd int32, p []byte)
	Shutdown(fd int32)
	Close(fd int32)
	// Export appends a socket's state to b, for an upgrade. carrier is a real descriptor to pass in its place.
	Export(fd int32, b []byte) (_ []byte, carrier int)
	// Import undoes Export in the next process, and closes the carrier.
	Import(b []byte, carrier int) (_ []byte, fd int)
	// Release forgets an exported socket. Its peer notices nothing.
	Release(fd int32)
}

// Meter measures the rounds of one event loop.
type Meter interface {
	BeginRound()
	EndRound()
}
