package aio

import (
	"bytes"
	"errors"
	"os"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/turnout-mqtt/turnout/proxy/event/uring"
)

// The opcodes of linux/aio_abi.h.
const opRead, opWrite = 0, 1

// request is struct iocb.
type request struct {
	index          uint64 // of the call; it comes back in the result
	_              uint64
	opcode         uint16
	_              int16
	fd             int32
	buffer, length uint64
	_              [3]uint64
}

// result is struct io_event.
type result struct {
	index uint64
	_     uint64
	value int64 // bytes, or a negative errno
	_     int64
}

// Queue is an AIO context. One goroutine at a time may use it.
type Queue struct {
	context  uintptr
	requests [uring.MaxCalls]request
	list     [uring.MaxCalls]*request
	results  [uring.MaxCalls]result
	probe    [1]byte
}

// New returns a Queue, which the caller closes. It fails if the host refuses AIO, or would wait for an empty socket.
func New() (*Queue, error) {
	q := &Queue{}
	for i := range q.list {
		q.list[i] = &q.requests[i]
	}
	if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, uring.MaxCalls, uintptr(unsafe.Pointer(&q.context)), 0); errno != 0 {
		return nil, os.NewSyscallError("io_setup", errno)
	}
	if err := q.readEmptySocket(); err != nil {
		q.Close()
		return nil, err
	}
	return q, nil
}

func (q *Queue) readEmptySocket() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return os.NewSyscallError("socket", err)
	}
	defer unix.Close(fd)
	q.requests[0] = newRequest(0, &uring.Call{Op: uring.Recv, FD: int32(fd), Data: q.probe[:]})
	if q.submitRequests(1) != 1 || q.fetchResults(0) != 1 || q.results[0].value != -int64(unix.EAGAIN) {
		return errors.New("io_submit does not read from sockets at once")
	}
	return nil
}

func newRequest(index int, call *uring.Call) request {
	r := request{index: uint64(index), opcode: opRead, fd: call.FD, length: uint64(len(call.Data))}
	if r.buffer = uint64(uintptr(unsafe.Pointer(unsafe.SliceData(call.Data)))); call.Op == uring.Send {
		r.opcode = opWrite
	}
	return r
}

// Run is [uring.Ring.Run]: it makes the first calls, stores their results, and returns their number. The calls must be
// for different sockets, and their data must be on the heap.
func (q *Queue) Run(calls []uring.Call) (made int) {
	planned := 0
	for i := range calls {
		if calls[i].Op != uring.Close { // AIO has no such call
			q.requests[planned] = newRequest(i, &calls[i])
			planned++
		}
	}
	open := q.submitRequests(planned)
	if made = len(calls); open < planned {
		made = int(q.requests[open].index)
	}
	for open > 0 {
		for _, r := range q.results[:q.fetchResults(open)] {
			calls[r.index].N, calls[r.index].Err = int(max(r.value, 0)), unix.Errno(max(-r.value, 0))
			open--
		}
	}
	runtime.KeepAlive(calls)
	for i := range calls[:made] {
		if call := &calls[i]; call.Op == uring.Close {
			_, _, call.Err = unix.RawSyscall(unix.SYS_CLOSE, uintptr(call.FD), 0, 0)
		}
	}
	return made
}

// submitRequests returns how many of the first n requests the kernel has taken.
func (q *Queue) submitRequests(n int) int {
	if n == 0 {
		return 0
	}
	taken, _, errno := unix.RawSyscall(unix.SYS_IO_SUBMIT, q.context, uintptr(n), uintptr(unsafe.Pointer(&q.list)))
	if errno != 0 {
		return 0
	}
	return int(taken)
}

// fetchResults waits for at least so many results, and returns how many it has got. A signal makes that 0.
func (q *Queue) fetchResults(least int) int {
	n, _, errno := unix.RawSyscall6(unix.SYS_IO_GETEVENTS, q.context, uintptr(least), uintptr(len(q.results)),
		uintptr(unsafe.Pointer(&q.results)), 0, 0)
	if errno != 0 {
		return 0
	}
	return int(n)
}

// Close frees the context. The kernel takes some milliseconds for that.
func (q *Queue) Close() { _, _, _ = unix.Syscall(unix.SYS_IO_DESTROY, q.context, 0, 0) }

// HasSeccompFilter reports whether the calling thread may have a filter, which could answer New by killing the process.
func HasSeccompFilter() bool {
	status, _ := os.ReadFile("/proc/thread-self/status")
	return !bytes.Contains(status, []byte("\nSeccomp:\t0\n"))
}
