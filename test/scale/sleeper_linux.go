package main

import (
	"fmt"
	"net"
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/turnout-mqtt/turnout/test/scale/agent"
)

// runSleeper reports how late a thread wakes that has priority over all programs. Only the kernel and the hypervisor can
// delay it. It returns when the driver has ended.
func runSleeper(driver string) error {
	conn, err := net.Dial("unix", driver)
	if err != nil {
		return err
	}
	link, ended := agent.NewLink(conn), make(chan struct{})
	go func() { defer close(ended); link.Receive(func(agent.Message) {}) }()
	runtime.LockOSThread()
	if err := unix.SchedSetAttr(0, &unix.SchedAttr{Policy: unix.SCHED_FIFO, Priority: 1}, 0); err != nil {
		return fmt.Errorf("raise priority: %w", err)
	}
	// Go preempts a goroutine with this signal, and its scheduler must not add to the result.
	var preemption unix.Sigset_t
	preemption.Val[0] = 1 << (unix.SIGURG - 1)
	if err := unix.PthreadSigmask(unix.SIG_BLOCK, &preemption, nil); err != nil {
		return fmt.Errorf("block signal: %w", err)
	}
	for {
		select {
		case <-ended:
			return nil
		default:
			link.Send(agent.Stall, 0, uint32(measureOversleep().Microseconds()))
			time.Sleep(time.Millisecond) // lets the link's timer run
		}
	}
}

// measureOversleep uses only raw system calls, during which the runtime cannot take the thread's processor.
func measureOversleep() (longest time.Duration) {
	const nap, naps = 5 * time.Millisecond, 40
	length := unix.NsecToTimespec(int64(nap))
	var before, after unix.Timespec
	for range naps {
		_, _, _ = unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_MONOTONIC, uintptr(unsafe.Pointer(&before)), 0)
		_, _, _ = unix.RawSyscall(unix.SYS_NANOSLEEP, uintptr(unsafe.Pointer(&length)), 0, 0)
		_, _, _ = unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_MONOTONIC, uintptr(unsafe.Pointer(&after)), 0)
		longest = max(longest, time.Duration(after.Nano()-before.Nano())-nap)
	}
	return longest
}
