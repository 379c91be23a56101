package upgrade

import (
	"encoding/binary"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/sys/unix"
)

// KeepsPID reports whether the old process must call Supervise instead of exiting.
func (s *Successor) KeepsPID() bool { return s.descendants.UnixConn != nil }

// Supervise forwards signals to the gateway, through all further upgrades, and returns when the gateway has ended.
// The error says that it did not exit with status 0. Supervise reaps all children of this process.
func (s *Successor) Supervise(signals <-chan os.Signal) error {
	exits := make(chan os.Signal, 1)
	signal.Notify(exits, unix.SIGCHLD)
	defer signal.Stop(exits)
	gateway := s.PID
	var last syscall.WaitStatus
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG, nil)
		if pid > 0 {
			last = status
		}
		gateway = s.readGatewayPID(gateway) // a process names its successor before it exits
		switch {
		case pid == gateway || err == syscall.ECHILD: // a wrapper script may have reaped the gateway
			if last.ExitStatus() == 0 {
				return nil
			}
			return fmt.Errorf("the gateway's process %d %s", gateway, describeExit(last))
		case pid != 0:
			continue
		}
		select {
		case <-exits:
		case sig := <-signals:
			gateway = s.readGatewayPID(gateway)
			_ = unix.Kill(gateway, sig.(syscall.Signal)) // if it has ended, the next round says so
		}
	}
}

// readGatewayPID returns the PID that was reported last. It does not wait.
func (s *Successor) readGatewayPID(pid int) int {
	if s.KeepsPID() {
		_ = withDescriptor(s.descendants, func(fd int) error {
			for b := make([]byte, 4); ; pid = int(binary.BigEndian.Uint32(b)) {
				if n, err := unix.Read(fd, b); n != len(b) {
					return err
				}
			}
		})
	}
	return pid
}

func describeExit(status syscall.WaitStatus) string {
	if status.Signaled() {
		return "was ended by " + unix.SignalName(status.Signal())
	}
	return fmt.Sprintf("exited with status %d", status.ExitStatus())
}
