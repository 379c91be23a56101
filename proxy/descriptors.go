//go:build unix

package proxy

import (
	"syscall"

	"github.com/turnout-mqtt/turnout/proxy/internal/seam"
)

// sparedDescriptors are left to the rest of the process: peers, files, requests of the API.
const sparedDescriptors = 256

// descriptors is how many may be open for devices and their nodes. The runtime has raised the soft limit to the hard one already.
func descriptors() int {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil || limit.Cur > 1<<30 || seam.Sockets != nil {
		return 1 << 30
	}
	return max(2, int(limit.Cur)-sparedDescriptors)
}
