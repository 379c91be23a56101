package harness

import (
	"net"
	"syscall"
)

// SilentPort makes a loopback address ignore new connections, like a host behind a firewall: it listens there with a
// full accept queue. stop ends that.
func SilentPort(address string) (stop func(), err error) {
	ln, err := net.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	raw, _ := ln.(*net.TCPListener).SyscallConn() // fails only for a nil listener
	_ = raw.Control(func(fd uintptr) { err = syscall.Listen(int(fd), 0) })
	var queued net.Conn
	if err == nil {
		queued, err = net.Dial("tcp", address)
	}
	if err != nil {
		_ = ln.Close()
		return nil, err
	}
	return func() { _, _ = queued.Close(), ln.Close() }, nil
}
