package event

import (
	"os"
	"syscall"
	"testing"
)

func TestMovableTLSDisablesCoreDumps(t *testing.T) {
	onEach(t, func(t *testing.T, g *Group) {
		connectTLS12(t, g, true, suiteGCM)
		var limit syscall.Rlimit
		if err := syscall.Getrlimit(syscall.RLIMIT_CORE, &limit); err != nil || limit.Max != 0 {
			t.Errorf("limit %v, %v", limit, err)
		}
		if filter, err := os.ReadFile("/proc/self/coredump_filter"); string(filter) != "00000000\n" {
			t.Errorf("filter %q, %v", filter, err)
		}
	})
}
