package upgrade

import (
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// supervisor is the program that watches the gateway's PID. It must not take the old process's exit for the gateway's.
type supervisor struct {
	notifySocket string      // of systemd; may be empty
	notified     atomic.Bool // the last message to it was sent
	watchesPID   bool
	indirect     bool    // notifySocket was inherited from another process, which systemd watches instead of this one
	parent       channel // to the first process, if that has stayed
}

// isWatched guesses whether the exit of this process would end a container, a service or a job in a terminal.
func (p *Process) isWatched() bool {
	known := []string{"systemd", "runsv", "s6-supervise", "supervise", "supervise-daemo", "tini", "dumb-init", "sudo"}
	foreground, err := unix.IoctlGetInt(unix.Stdin, unix.TIOCGPGRP)
	return os.Getppid() == 1 || slices.Contains(known, readParentName()) ||
		p.lookUpVariable("SUPERVISOR_ENABLED") != "" || p.lookUpVariable("IN_TURNOUT_IMAGE") != "" ||
		err == nil && foreground == os.Getpid()
}

func readParentName() string {
	name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", os.Getppid()))
	return strings.TrimSpace(string(name))
}

// isStartedBySystemd reports whether no supervisor or script runs between systemd and this process.
func (p *Process) isStartedBySystemd() bool {
	if pid := p.lookUpVariable("SYSTEMD_EXEC_PID"); pid != "" { // since systemd 248
		return pid == strconv.Itoa(os.Getpid())
	}
	return readParentName() == "systemd"
}

// mustKeepPID reports whether this process has to stay as the parent of its successors.
func (p *Process) mustKeepPID(c Config) bool {
	s := &p.supervisor
	switch {
	case s.parent.UnixConn != nil || c.KeepPID == "false":
		return false
	case c.KeepPID == "true" || os.Getpid() == 1:
		return true
	}
	return p.Predecessor == nil && (s.indirect || s.watchesPID && !s.notified.Load())
}

// ReportServing tells systemd that the gateway has started. Packages read the status to see that it can be upgraded.
func (p *Process) ReportServing() {
	if p.Predecessor == nil {
		p.supervisor.notifySystemd("READY=1\n" + formatStatus("serving; upgrades by SIGUSR2"))
	}
}

// formatStatus makes one assignment of any text. systemd drops messages over 4 KiB or with invalid UTF-8.
func formatStatus(text string) string {
	text = strings.Join(strings.Fields(strings.ReplaceAll(text, "\x00", " ")), " ")
	return "STATUS=" + strings.ToValidUTF8(text[:min(len(text), 2048)], "")
}

const notifyTimeout = 5 * time.Second

// notifySystemd sends a message of sd_notify(3), and reports whether it could.
func (s *supervisor) notifySystemd(text string, files ...int) bool {
	if s.notifySocket == "" {
		return false
	}
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|closeOnExec, 0)
	if err == nil {
		defer unix.Close(fd)
		var rights []byte
		if len(files) > 0 {
			rights = unix.UnixRights(files...)
		}
		timeout := unix.NsecToTimeval(int64(notifyTimeout))
		_ = unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_SNDTIMEO, &timeout) // valid for every socket
		for err = unix.EINTR; err == unix.EINTR; {
			err = unix.Sendmsg(fd, []byte(text), rights, &unix.SockaddrUnix{Name: s.notifySocket}, 0)
		}
	}
	s.notified.Store(err == nil)
	return err == nil
}

// awaitSystemd waits until systemd has handled all messages. It cannot attribute those of a process that has exited.
func (s *supervisor) awaitSystemd() {
	r, w, err := os.Pipe()
	if err != nil {
		return
	}
	defer r.Close()
	s.notifySystemd("BARRIER=1", int(w.Fd()))
	w.Close()
	_ = r.SetReadDeadline(time.Now().Add(notifyTimeout))
	_, _ = io.Copy(io.Discard, r)
}

// reportSuccessor names the process that is the gateway from now on.
func (s *supervisor) reportSuccessor(next *Successor, status string) {
	switch {
	case s.parent.UnixConn != nil:
		_, _ = s.parent.Write(binary.BigEndian.AppendUint32(nil, uint32(next.PID))) // see followParent
	case next.KeepsPID():
		s.notifySystemd(formatStatus(status))
	case s.notifySystemd(fmt.Sprintf("MAINPID=%d\n%s", next.PID, formatStatus(status))):
		s.awaitSystemd()
	}
}

// followParent kills this process when the first process is gone. That cannot forward SIGKILL, and its supervisor is
// about to start the gateway again.
func (s *supervisor) followParent() {
	_, _ = io.Copy(io.Discard, s.parent)
	_ = unix.Kill(os.Getpid(), unix.SIGKILL)
}
