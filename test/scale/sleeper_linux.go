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

// reportStalls uses only raw system calls, during which the runtime cannot take the thread's processor.
func reportStalls(link int) {
	length := unix.NsecToTimespec(int64(nap))
	var before, after unix.Timespec
	var wire [8]byte
	for naps := 0; ; naps++ {
		_, _, _ = unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_REALTIME, uintptr(unsafe.Pointer(&before)), 0)
		_, _, _ = unix.RawSyscall(unix.SYS_NANOSLEEP, uintptr(unsafe.Pointer(&length)), 0, 0)
		_, _, _ = unix.RawSyscall(unix.SYS_CLOCK_GETTIME, unix.CLOCK_REALTIME, uintptr(unsafe.Pointer(&after)), 0)
		late := max(0, time.Duration(after.Nano()-before.Nano())-nap)
		if late < nap && naps%napsPerReport != 0 {
			continue
		}
		binary.BigEndian.PutUint64(wire[:], agent.DescribeSpan(agent.Stall, late, after.Nano()).Pack())
		if _, _, errno := unix.RawSyscall(unix.SYS_WRITE, uintptr(link), uintptr(unsafe.Pointer(&wire)), 8); errno != 0 {
			return
		}
	}
}
