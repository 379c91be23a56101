package event

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The calls below never block, so the scheduler is not told about them (RawSyscall).

func sysRecv(fd int32, p []byte) (int, error) {
	if len(p) == 0 {
		return 0, ErrAgain
	}
	for {
		n, _, e := unix.RawSyscall6(unix.SYS_RECVFROM, uintptr(fd), uintptr(unsafe.Pointer(&p[0])), uintptr(len(p)), unix.MSG_DONTWAIT, 0, 0)
		switch e {
		case 0:
			return int(n), nil
		case unix.EAGAIN:
			return 0, ErrAgain
		case unix.EINTR:
		default:
			return 0, e
		}
	}
}

func sysSend(fd int32, p []byte, more bool) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	how := uintptr(unix.MSG_DONTWAIT | unix.MSG_NOSIGNAL)
	if more {
		how |= unix.MSG_MORE
	}
	for {
		n, _, e := unix.RawSyscall6(unix.SYS_SENDTO, uintptr(fd), uintptr(unsafe.Pointer(&p[0])), uintptr(len(p)), how, 0, 0)
		switch e {
		case 0:
			return int(n), nil
		case unix.EAGAIN:
			return 0, ErrAgain
		case unix.EINTR:
		default:
			return 0, e
		}
	}
}

func sysPeek(fd int32, b []byte) (int, error) {
	for {
		n, _, e := unix.RawSyscall6(unix.SYS_RECVFROM, uintptr(fd), uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)), unix.MSG_DONTWAIT|unix.MSG_PEEK, 0, 0)
		switch {
		case e == 0 && n > 0:
			return int(n), nil
		case e == 0:
			return 0, io.EOF
		case e == unix.EAGAIN:
			return 0, nil
		case e != unix.EINTR:
			return 0, e
		}
	}
}

func sysShutdown(fd int32) {
	_, _, _ = unix.RawSyscall(unix.SYS_SHUTDOWN, uintptr(fd), unix.SHUT_WR, 0) // fails on a broken connection, which is noticed by reading
}

func sysReset(fd int32) {
	_ = unix.SetsockoptLinger(int(fd), unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1})
}

func sysClose(fd int32) { _, _, _ = unix.RawSyscall(unix.SYS_CLOSE, uintptr(fd), 0, 0) }

func sysOutq(fd int32) int {
	var n int32
	if _, _, e := unix.RawSyscall(unix.SYS_IOCTL, uintptr(fd), unix.SIOCOUTQ, uintptr(unsafe.Pointer(&n))); e != 0 {
		return 0
	}
	return int(n)
}

// sysSendRoom returns how many bytes of the socket's send buffer are free, or 0 if the kernel does not tell.
func sysSendRoom(fd int32) int {
	var info [unix.SK_MEMINFO_VARS]uint32
	size := uint32(unsafe.Sizeof(info))
	_, _, e := unix.RawSyscall6(unix.SYS_GETSOCKOPT, uintptr(fd), unix.SOL_SOCKET, unix.SO_MEMINFO,
		uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&size)), 0)
	if e != 0 {
		return 0
	}
	return int(info[unix.SK_MEMINFO_SNDBUF]) - int(info[unix.SK_MEMINFO_WMEM_QUEUED])
}

func sysError(fd int32) error {
	e, err := unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_ERROR)
	switch {
	case err != nil:
		return err
	case e != 0:
		return syscall.Errno(e)
	}
	return nil
}

func sysPeer(fd int32) netip.AddrPort {
	var a address
	a.len = unix.SizeofSockaddrAny
	if _, _, e := unix.RawSyscall(unix.SYS_GETPEERNAME, uintptr(fd), uintptr(unsafe.Pointer(&a.any)), uintptr(unsafe.Pointer(&a.len))); e != 0 {
		return netip.AddrPort{}
	}
	return a.get()
}

// sysAccept takes the next connection of a listening socket.
func sysAccept(fd int32, a *address) (int32, error) {
	for {
		a.len = unix.SizeofSockaddrAny
		n, _, e := unix.RawSyscall6(unix.SYS_ACCEPT4, uintptr(fd), uintptr(unsafe.Pointer(&a.any)), uintptr(unsafe.Pointer(&a.len)), unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0, 0)
		switch e {
		case 0:
			return int32(n), nil
		case unix.EAGAIN:
			return -1, ErrAgain
		case unix.EINTR, unix.ECONNABORTED: // the second: gone before it was taken
		default:
			return -1, os.NewSyscallError("accept4", e)
		}
	}
}

// sysDial makes a socket and begins to connect. Of the options only what counts at once is set, see youth.
func sysDial(remote, local netip.AddrPort) (fd int32, connected bool, err error) {
	family := unix.AF_INET
	if remote.Addr().Is6() {
		family = unix.AF_INET6
	}
	n, _, e := unix.RawSyscall(unix.SYS_SOCKET, uintptr(family), unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if e != 0 {
		return -1, false, os.NewSyscallError("socket", e)
	}
	fd = int32(n)
	err = setInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1)
	if err == nil {
		// If the dialler speaks first, its first bytes carry the acknowledgement of the SYN, which is one segment and one event at the other end less.
		// Unlike TCP_QUICKACK, this lasts for all connections of the socket. Conn.register takes it back if it does not speak.
		err = setInt(fd, unix.IPPROTO_TCP, unix.TCP_DEFER_ACCEPT, 1)
	}
	if err == nil && local.IsValid() {
		err = sysBind(fd, local)
	}
	if err == nil {
		connected, err = sysConnect(fd, remote)
	}
	if err != nil {
		sysClose(fd)
		return -1, false, err
	}
	return fd, connected, nil
}

// sysConnect begins to connect a socket.
func sysConnect(fd int32, remote netip.AddrPort) (connected bool, err error) {
	var to address
	if err := to.set(remote); err != nil {
		return false, err
	}
	_, _, e := unix.RawSyscall(unix.SYS_CONNECT, uintptr(fd), uintptr(unsafe.Pointer(&to.any)), uintptr(to.len))
	if e != 0 && e != unix.EINPROGRESS && e != unix.EINTR {
		return false, os.NewSyscallError("connect", e)
	}
	return e == 0, nil
}

// sysDisconnect takes the connection away from a socket, with a reset unless both sides have ended it. False: the socket is of no more use.
func sysDisconnect(fd int32) bool {
	none := unix.RawSockaddr{Family: unix.AF_UNSPEC}
	_, _, e := unix.RawSyscall(unix.SYS_CONNECT, uintptr(fd), uintptr(unsafe.Pointer(&none)), unsafe.Sizeof(none))
	return e == 0
}

// sysAcknowledge has the SYN acknowledged without waiting for bytes that go the same way.
func sysAcknowledge(fd int32) {
	_ = setInt(fd, unix.IPPROTO_TCP, unix.TCP_DEFER_ACCEPT, 0) // for a SYN that is yet to be answered
	_ = setInt(fd, unix.IPPROTO_TCP, unix.TCP_QUICKACK, 1)     // fails on a broken connection, which is noticed by reading
}

func sysBind(fd int32, local netip.AddrPort) error {
	var a address
	if err := a.set(local); err != nil {
		return err
	}
	if local.Port() == 0 {
		// The port is chosen by connect, so that it is unique for the remote address only.
		if err := setInt(fd, unix.IPPROTO_IP, unix.IP_BIND_ADDRESS_NO_PORT, 1); err != nil {
			return err
		}
	}
	if _, _, e := unix.RawSyscall(unix.SYS_BIND, uintptr(fd), uintptr(unsafe.Pointer(&a.any)), uintptr(a.len)); e != 0 {
		return os.NewSyscallError("bind", e)
	}
	return nil
}

// sysOptions sets what every connection has besides TCP_NODELAY.
func sysOptions(fd int32, o *Options) error {
	k := o.keepAlive()
	if err := setInt(fd, unix.SOL_SOCKET, unix.SO_KEEPALIVE, 1); err != nil {
		return err
	}
	if err := setInt(fd, unix.IPPROTO_TCP, unix.TCP_KEEPCNT, k.Count); err != nil {
		return err
	}
	return sysTimeouts(fd, o.UserTimeout, k)
}

// sysTimeouts sets how long a peer may be silent.
func sysTimeouts(fd int32, userTimeout time.Duration, k net.KeepAliveConfig) error {
	for _, s := range []struct{ name, value int }{
		{unix.TCP_USER_TIMEOUT, int(userTimeout / time.Millisecond)}, {unix.TCP_KEEPIDLE, seconds(k.Idle)}, {unix.TCP_KEEPINTVL, seconds(k.Interval)},
	} {
		if err := setInt(fd, unix.IPPROTO_TCP, s.name, s.value); err != nil {
			return err
		}
	}
	return nil
}

func seconds(d time.Duration) int { return int((d + time.Second - 1) / time.Second) }

func setInt(fd int32, level, name, value int) error {
	v := int32(value)
	_, _, e := unix.RawSyscall6(unix.SYS_SETSOCKOPT, uintptr(fd), uintptr(level), uintptr(name), uintptr(unsafe.Pointer(&v)), unsafe.Sizeof(v), 0)
	if e != 0 {
		return os.NewSyscallError("setsockopt", e)
	}
	return nil
}

// address is an IPv4 or IPv6 socket address as the kernel wants it.
type address struct {
	any unix.RawSockaddrAny
	len uint32
}

func (a *address) set(ap netip.AddrPort) error {
	ip := ap.Addr()
	switch {
	case ip.Is4():
		s := (*unix.RawSockaddrInet4)(unsafe.Pointer(&a.any))
		*s = unix.RawSockaddrInet4{Family: unix.AF_INET, Port: networkOrder(ap.Port()), Addr: ip.As4()}
		a.len = unix.SizeofSockaddrInet4
	case ip.Is6():
		s := (*unix.RawSockaddrInet6)(unsafe.Pointer(&a.any))
		*s = unix.RawSockaddrInet6{Family: unix.AF_INET6, Port: networkOrder(ap.Port()), Addr: ip.As16()}
		a.len = unix.SizeofSockaddrInet6
		if zone := ip.Zone(); zone != "" {
			i, err := net.InterfaceByName(zone)
			if err != nil {
				return err
			}
			s.Scope_id = uint32(i.Index)
		}
	default:
		return fmt.Errorf("no IP address: %v", ap)
	}
	return nil
}

// get is the address with IPv4 in its short form, without a zone.
func (a *address) get() netip.AddrPort {
	switch a.any.Addr.Family {
	case unix.AF_INET:
		s := (*unix.RawSockaddrInet4)(unsafe.Pointer(&a.any))
		return netip.AddrPortFrom(netip.AddrFrom4(s.Addr), networkOrder(s.Port))
	case unix.AF_INET6:
		s := (*unix.RawSockaddrInet6)(unsafe.Pointer(&a.any))
		return netip.AddrPortFrom(netip.AddrFrom16(s.Addr).Unmap(), networkOrder(s.Port))
	}
	return netip.AddrPort{}
}

// networkOrder turns a port from this machine's order into the network's, and back.
func networkOrder(port uint16) uint16 {
	var b [2]byte
	binary.NativeEndian.PutUint16(b[:], port)
	return binary.BigEndian.Uint16(b[:])
}
