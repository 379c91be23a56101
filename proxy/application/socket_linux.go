package application

import (
	"crypto/tls"
	"net"
	"syscall"
)

// setLowWater tells the kernel to wake nobody until so many bytes have arrived. A failure only costs CPU time.
func setLowWater(conn net.Conn, bytes int) {
	setOption(conn, syscall.SOL_SOCKET, syscall.SO_RCVLOWAT, bytes)
}

// acknowledgeSegments makes the kernel send a TCP acknowledgement that it would otherwise delay by 40 ms.
func acknowledgeSegments(conn net.Conn) {
	setOption(conn, syscall.IPPROTO_TCP, syscall.TCP_QUICKACK, 1)
}

func setOption(conn net.Conn, level, option, value int) {
	if secured, ok := conn.(*tls.Conn); ok {
		conn = secured.NetConn()
	}
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return
	}
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = syscall.SetsockoptInt(int(fd), level, option, value)
		})
	}
}
