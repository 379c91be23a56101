package application

import (
	"crypto/tls"
	"net"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// setLowWater tells the kernel to wake nobody until so many bytes have arrived. A failure only costs CPU time.
func setLowWater(conn net.Conn, bytes int32) {
	setOption(conn, syscall.SOL_SOCKET, syscall.SO_RCVLOWAT, bytes)
}

// acknowledgeSegments makes the kernel send a TCP acknowledgement that it would otherwise delay by 40 ms. With an even
// value, Linux delays the later ones again, so the broker keeps joining small packets.
func acknowledgeSegments(conn net.Conn) {
	setOption(conn, syscall.IPPROTO_TCP, syscall.TCP_QUICKACK, 2)
}

// yieldProcessor lets other threads run first, if any wait.
func yieldProcessor() { _, _, _ = unix.RawSyscall(unix.SYS_SCHED_YIELD, 0, 0, 0) }

func setOption(conn net.Conn, level, option uintptr, value int32) {
	if secured, ok := conn.(*tls.Conn); ok {
		conn = secured.NetConn()
	}
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return
	}
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_, _, _ = unix.RawSyscall6(unix.SYS_SETSOCKOPT, fd, level, option, uintptr(unsafe.Pointer(&value)), unsafe.Sizeof(value), 0)
		})
	}
}

// rawSocket reads and writes without telling Go's scheduler, which is safe because the socket never blocks. An ordinary
// system call wakes the runtime's monitor thread, and a gateway that sleeps between packets would pay for that each time.
type rawSocket struct {
	*net.TCPConn
	raw syscall.RawConn
}

// useRawCalls returns a connection that replaces conn. It changes only plain TCP.
func useRawCalls(conn net.Conn) net.Conn {
	if socket, ok := conn.(*net.TCPConn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			return &rawSocket{socket, raw}
		}
	}
	return conn
}

// Read leaves the end of the stream and expired deadlines to package net.
func (s *rawSocket) Read(p []byte) (int, error) {
	if n, err := s.transfer(s.raw.Read, unix.SYS_READ, "read", p); n > 0 || err != nil {
		return n, err
	}
	return s.TCPConn.Read(p)
}

// Write leaves the rest of a partial write to package net.
func (s *rawSocket) Write(p []byte) (int, error) {
	n, err := s.transfer(s.raw.Write, unix.SYS_WRITE, "write", p[:min(len(p), 2*bufferBytes)])
	if n == len(p) || err != nil {
		return n, err
	}
	more, err := s.TCPConn.Write(p[n:])
	return n + more, err
}

func (s *rawSocket) transfer(whenReady func(func(fd uintptr) bool) error, call uintptr, name string, p []byte) (int, error) {
	var result struct {
		n     uintptr
		errno syscall.Errno
	}
	err := whenReady(func(fd uintptr) bool {
		result.n, _, result.errno = unix.RawSyscall(call, fd, uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)))
		return result.errno != unix.EAGAIN
	})
	switch {
	case err != nil || result.errno == unix.EINTR:
		return 0, nil
	case result.errno != 0:
		return 0, &net.OpError{Op: name, Net: "tcp", Source: s.LocalAddr(), Addr: s.RemoteAddr(), Err: result.errno}
	}
	return int(result.n), nil
}
