package uring

import (
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The constants and structures below are the kernel's; see io_uring_setup(2) and io_uring_enter(2).
const (
	setupSubmitAll    = 1 << 7 // a call that fails does not stop those after it; Linux 5.18
	enterGetEvents    = 1 << 0
	submissionsOffset = 0x10000000
)

type params struct {
	sqEntries, cqEntries, flags uint32
	_                           [7]uint32
	sq                          struct{ head, tail, _, _, _, _, array, _, _, _ uint32 }
	cq                          struct{ head, tail, _, _, _, entries, _, _, _, _ uint32 }
}

type submission struct {
	op          Op
	_           [3]byte
	fd          int32
	_           uint64
	address     uint64
	length, how uint32
	index       uint64 // user_data
	_           [3]uint64
}

type completion struct {
	index  uint64
	result int32
	_      uint32
}

// Ring is an io_uring instance. One goroutine at a time may use it.
type Ring struct {
	fd             uintptr
	mappings       [][]byte
	sqHead, sqTail *atomic.Uint32
	cqHead, cqTail *atomic.Uint32
	submissions    *[MaxCalls]submission
	completions    *[2 * MaxCalls]completion
	// running makes the buffers of all calls escape to the heap. The kernel gets their addresses, and stacks move.
	running []Call
}

// New makes a ring and checks that it works. The error tells an operator why the host does not offer one.
func New() (*Ring, error) {
	p := params{flags: setupSubmitAll}
	fd, _, errno := unix.Syscall(unix.SYS_IO_URING_SETUP, MaxCalls, uintptr(unsafe.Pointer(&p)), 0)
	if errno != 0 {
		return nil, explainRefusal(errno)
	}
	r := &Ring{fd: fd}
	err := r.mapQueues(&p)
	if err == nil {
		err = r.probe()
	}
	if err != nil {
		r.Close()
		return nil, err
	}
	return r, nil
}

func explainRefusal(errno syscall.Errno) error {
	switch errno {
	case unix.EPERM, unix.EACCES:
		return errors.New("a security profile or kernel.io_uring_disabled forbids io_uring")
	case unix.ENOSYS:
		return errors.New("the kernel has no io_uring, or a security profile hides it")
	case unix.EINVAL:
		return errors.New("io_uring needs Linux 5.18 or later")
	}
	return os.NewSyscallError("io_uring_setup", errno)
}

func (r *Ring) mapQueues(p *params) error {
	size := max(p.sq.array+4*p.sqEntries, p.cq.entries+uint32(unsafe.Sizeof(completion{}))*p.cqEntries)
	queues, err := r.mapMemory(0, int(size))
	if err != nil {
		return err
	}
	submissions, err := r.mapMemory(submissionsOffset, int(unsafe.Sizeof(*r.submissions)))
	if err != nil {
		return err
	}
	word := func(offset uint32) *atomic.Uint32 { return (*atomic.Uint32)(unsafe.Pointer(&queues[offset])) }
	r.sqHead, r.sqTail, r.cqHead, r.cqTail = word(p.sq.head), word(p.sq.tail), word(p.cq.head), word(p.cq.tail)
	r.submissions = (*[MaxCalls]submission)(unsafe.Pointer(&submissions[0]))
	r.completions = (*[2 * MaxCalls]completion)(unsafe.Pointer(&queues[p.cq.entries]))
	for i := range p.sqEntries {
		word(p.sq.array + 4*i).Store(i)
	}
	return nil
}

func (r *Ring) mapMemory(offset int64, size int) ([]byte, error) {
	m, err := unix.Mmap(int(r.fd), offset, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_POPULATE)
	if err != nil {
		return nil, fmt.Errorf("map io_uring: %w", err)
	}
	r.mappings = append(r.mappings, m)
	return m, nil
}

// probe checks what Run relies on: a read from an empty socket ends at once. The socket has no address, so no byte
// can reach it.
func (r *Ring) probe() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("probe io_uring: %w", err)
	}
	defer unix.Close(fd)
	calls := []Call{{Op: Recv, FD: int32(fd), Data: make([]byte, 1)}}
	if _, errno := r.submit(calls); errno != 0 {
		return explainRefusal(errno)
	}
	if r.collect() != 1 || calls[0].Err != unix.EAGAIN {
		return errors.New("this kernel's io_uring has no non-blocking reads")
	}
	return nil
}

// Run makes up to MaxCalls calls and fills in their results. It returns how many it made, counted from the first. That
// is all of them, unless the kernel is short of memory; the caller then makes the others itself.
func (r *Ring) Run(calls []Call) int {
	made, _ := r.submit(calls[:min(len(calls), MaxCalls)])
	for ended := r.collect(); ended < made; ended += r.collect() {
		// Linux ends these calls within submit. If one ever takes longer, its buffer must not be reused before that.
		_, _, _ = unix.Syscall6(unix.SYS_IO_URING_ENTER, r.fd, 0, uintptr(made-ended), enterGetEvents, 0, 0)
	}
	r.running = nil
	return made
}

// submit returns how many calls the kernel took, and withdraws the others.
func (r *Ring) submit(calls []Call) (int, syscall.Errno) {
	r.running = calls
	first := r.sqTail.Load()
	for i := range calls {
		c := &calls[i]
		s := submission{op: c.Op, fd: c.FD, index: uint64(i)}
		if c.Op != Close {
			s.address, s.length = uint64(uintptr(unsafe.Pointer(unsafe.SliceData(c.Data)))), uint32(len(c.Data))
			s.how = unix.MSG_DONTWAIT | unix.MSG_NOSIGNAL
		}
		r.submissions[(first+uint32(i))%MaxCalls] = s
	}
	r.sqTail.Store(first + uint32(len(calls)))
	_, _, errno := unix.RawSyscall6(unix.SYS_IO_URING_ENTER, r.fd, uintptr(len(calls)), 0, 0, 0, 0)
	taken := r.sqHead.Load()
	r.sqTail.Store(taken)
	return int(taken - first), errno
}

// collect copies the results that have arrived, and returns their number.
func (r *Ring) collect() int {
	head, tail := r.cqHead.Load(), r.cqTail.Load()
	for i := head; i != tail; i++ {
		done := &r.completions[i%uint32(len(r.completions))]
		c := &r.running[done.index]
		c.N, c.Err = int(max(done.result, 0)), syscall.Errno(max(-done.result, 0))
	}
	r.cqHead.Store(tail)
	return int(tail - head)
}

// Close frees the ring. Call it once.
func (r *Ring) Close() {
	for _, m := range r.mappings {
		_ = unix.Munmap(m) // fails only for memory that is not mapped
	}
	_ = unix.Close(int(r.fd))
}
