package event

import (
	"errors"
	"os"
	"syscall"
)

// disableCoreDumps keeps the memory of the process off the disk when it crashes. The kernel ignores the limit if it
// pipes dumps to a program, so the filter also leaves out every mapping (core(5)). PR_SET_DUMPABLE would do both, but
// it hides the process from monitoring tools.
func disableCoreDumps() error {
	return errors.Join(
		syscall.Setrlimit(syscall.RLIMIT_CORE, &syscall.Rlimit{}),
		os.WriteFile("/proc/self/coredump_filter", []byte("0"), 0),
	)
}
