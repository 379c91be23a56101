// Package uring makes several non-blocking socket calls with one system call, through Linux's io_uring.
//
// It uses the ring only as a list of calls. Every call has ended when [Ring.Run] returns, so the kernel keeps no
// buffer and no socket, and waits for nothing. The package registers no buffers or files and starts no polling thread.
package uring

import "syscall"

// MaxCalls is how many calls one Run takes.
const MaxCalls = 64

// Op is a kind of call. Its value is the kernel's opcode.
type Op uint8

// The kinds of calls.
const (
	Close Op = 19 // close(2)
	Send  Op = 26 // send(2) with MSG_DONTWAIT and MSG_NOSIGNAL
	Recv  Op = 27 // recv(2) with MSG_DONTWAIT
)

// Call is one system call and its result.
type Call struct {
	Op   Op
	FD   int32
	Data []byte // what to send, or room to receive

	N   int           // bytes sent or received
	Err syscall.Errno // 0: success
}
