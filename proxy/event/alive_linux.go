package event

import (
	"time"

	"golang.org/x/sys/unix"
)

// ask has a keepalive probe sent as soon as the connection has been idle for a second: Linux looks at the time again when TCP_KEEPIDLE is set. The
// calls fail on a broken connection, which is noticed by reading.
func (s socket) ask() {
	s.onDescriptor(func(fd int32) {
		_ = setInt(fd, unix.SOL_SOCKET, unix.SO_KEEPALIVE, 1)
		_ = setInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPINTVL, 1)
		_ = setInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, 1)
	})
}

// lastHeard reads when the last segment with data and the last acknowledgement came.
func (s socket) lastHeard() (ago time.Duration, ok bool) {
	s.onDescriptor(func(fd int32) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil {
			ago, ok = time.Duration(min(info.Last_ack_recv, info.Last_data_recv))*time.Millisecond, true
		}
	})
	return ago, ok
}

func (s socket) lastData() (ago time.Duration) {
	s.onDescriptor(func(fd int32) {
		if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil {
			ago = time.Duration(info.Last_data_recv) * time.Millisecond
		}
	})
	return ago
}

// States of TCP in which the peer may still send, as TCP_INFO numbers them.
const (
	tcpEstablished = 1
	tcpFinWait1    = 4
	tcpFinWait2    = 5
)

// peerEnded looks at the state of the connection.
func (s socket) peerEnded() (ended bool) {
	s.onDescriptor(func(fd int32) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		ended = err == nil && info.State != tcpEstablished && info.State != tcpFinWait1 && info.State != tcpFinWait2
	})
	return ended
}

func (s socket) onDescriptor(f func(fd int32)) {
	if s.port == nil {
		f(s.fd)
		return
	}
	s.port.mu.Lock()
	defer s.port.mu.Unlock()
	if s.port.nc != nil {
		withDescriptor(s.port.nc, f)
	}
}
