//go:build linux

package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// usage is what the kernel says of a process.
type usage struct {
	cpu float64 // seconds, user and system
	rss uint64  // RssAnon in bytes
}

// usageOf reads the usage of process pid.
func usageOf(pid int) (usage, error) {
	status, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status")
	if err != nil {
		return usage{}, fmt.Errorf("read process: %w", err)
	}
	cpu, err := readCPUTime(pid)
	if err != nil {
		return usage{}, err
	}
	rss, err := parseStatus(string(status))
	return usage{cpu.Seconds(), rss}, err
}

// readCPUTime reads the CPU clock of a process. /proc/PID/stat counts in steps of 10 ms, too coarse for a light load.
func readCPUTime(pid int) (time.Duration, error) {
	id := ^int32(pid)<<3 | 2 // what clock_getcpuclockid(3) returns
	var t unix.Timespec
	if err := unix.ClockGettime(id, &t); err != nil {
		return 0, fmt.Errorf("read CPU time of process %d: %w", pid, err)
	}
	return time.Duration(t.Nano()), nil
}

// parseStatus finds RssAnon in proc_pid_status(5) and returns bytes. A process that is about to exit has none.
func parseStatus(status string) (uint64, error) {
	_, rest, found := strings.Cut(status, "\nRssAnon:")
	if !found {
		return 0, nil
	}
	line, _, _ := strings.Cut(rest, "\n")
	kb, err := strconv.ParseUint(strings.TrimSpace(strings.TrimSuffix(strings.TrimSpace(line), "kB")), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("read process: %w", err)
	}
	return kb << 10, nil
}

// ownCPU is what this process has used so far.
func ownCPU() time.Duration {
	var r unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &r); err != nil {
		return 0
	}
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}

// isTerminal tells whether progress lines are for somebody to see.
func isTerminal(f *os.File) bool {
	_, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS)
	return err == nil
}
