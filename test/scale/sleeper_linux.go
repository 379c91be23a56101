package main

import (
	"encoding/binary"
	"fmt"
	"runtime"
	"runtime/debug"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/turnout-mqtt/turnout/test/scale/agent"
)

const (
	nap = 2 * time.Millisecond
	// napsPerReport makes a sleeper report even without a stall, so it notices the end of the driver.
	napsPerReport = 100
	longStall     = 20 * time.Millisecond // see refundStall
)

// runSleeper reports how late threads wake that have priority over all programs, one on each CPU. Only the kernel and the
// hypervisor can delay them. It returns when the driver has ended.
func runSleeper(driver string) error {
	var allowed unix.CPUSet
	if err := unix.SchedGetaffinity(0, &allowed); err != nil {
		return fmt.Errorf("list CPUs: %w", err)
	}
	// The threads never give their processors back.
	debug.SetGCPercent(-1)
	runtime.GOMAXPROCS(allowed.Count() + 1)
	ended := make(chan error)
	for cpu := range int(unsafe.Sizeof(allowed)) * 8 {
		if allowed.IsSet(cpu) {
			go func() { ended <- watchCPU(driver, cpu) }()
		}
	}
	return <-ended
}

func watchCPU(driver string, cpu int) error {
	link, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err == nil {
		err = unix.Connect(link, &unix.SockaddrUnix{Name: driver})
	}
	if err != nil {
		return fmt.Errorf("dial driver: %w", err)
	}
	runtime.LockOSThread()
	var only unix.CPUSet
	only.Set(cpu)
	if err := unix.SchedSetaffinity(0, &only); err != nil {
		return fmt.Errorf("pin thread: %w", err)
	}
	if err := unix.SchedSetAttr(0, &unix.SchedAttr{Policy: unix.SCHED_FIFO, Priority: 1}, 0); err != nil {
		return fmt.Errorf("raise priority: %w", err)
	}
	// Go preempts a goroutine with this signal, and its scheduler must not add to the result.
	var preemption unix.Sigset_t
	preemption.Val[0] = 1 << (unix.SIGURG - 1)
	if err := unix.PthreadSigmask(unix.SIG_BLOCK, &preemption, nil); err != nil {
		return fmt.Errorf("block signal: %w", err)
	}
	reportStalls(link)
	return nil
}

// reportStalls uses only raw system calls, during which the runtime cannot take the thread's processor. All that it calls
// must be inlined or nosplit: the runtime parks the thread at a stack check, and a stall during that would go unseen.
func reportStalls(link int) {
	length := unix.NsecToTimespec(int64(nap))
	var before, after unix.Timespec
	var wire [8]byte
	var favoured uint32
	for naps := 0; ; naps++ {
		_, _, _ = unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_REALTIME, uintptr(unsafe.Pointer(&before)), 0)
		_, _, _ = unix.RawSyscall(unix.SYS_NANOSLEEP, uintptr(unsafe.Pointer(&length)), 0, 0)
		_, _, _ = unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_REALTIME, uintptr(unsafe.Pointer(&after)), 0)
		late := max(0, time.Duration(after.Nano()-before.Nano())-nap)
		if late < nap && naps%napsPerReport != 0 {
			continue
		}
		if favoured = readFavoured(link, favoured); favoured != 0 && late >= longStall {
			refundStall(favoured)
		}
		binary.BigEndian.PutUint64(wire[:], agent.DescribeSpan(agent.Stall, late, after.Nano()).Pack())
		if _, _, errno := unix.RawSyscall(unix.SYS_WRITE, uintptr(link), uintptr(unsafe.Pointer(&wire)), 8); errno != 0 {
			return
		}
	}
}

// readFavoured returns the value of the driver's latest message, or last if none has come.
//
//go:nosplit
func readFavoured(link int, last uint32) uint32 {
	var wire [8]byte
	for {
		n, _, _ := unix.RawSyscall6(unix.SYS_RECVFROM, uintptr(link), uintptr(unsafe.Pointer(&wire)), 8, unix.MSG_DONTWAIT, 0, 0)
		if n != 8 {
			return last
		}
		last = binary.BigEndian.Uint32(wire[4:])
	}
}

// refundStall stands in for steal time, which some hypervisors do not report. Linux then charges a stall to the thread that was
// running, and makes it wait as long again. A change of the nice value ends that debt. The second value is that of favourScript.
//
//go:nosplit
func refundStall(group uint32) {
	for _, nice := range []int{-19, -20} {
		_, _, _ = unix.RawSyscall(unix.SYS_SETPRIORITY, unix.PRIO_PGRP, uintptr(group), uintptr(nice))
	}
}
