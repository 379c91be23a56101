package upgrade

import "golang.org/x/sys/unix"

const closeOnExec = unix.SOCK_CLOEXEC

// adoptOrphans makes this process the parent of a successor whose own predecessor has exited.
func adoptOrphans() error { return unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) }
