package dial

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// PortRange returns the first and last port that the kernel chooses from.
func PortRange() (low, high uint16) {
	text, err := os.ReadFile("/proc/sys/net/ipv4/ip_local_port_range")
	if err == nil {
		_, err = fmt.Sscan(string(text), &low, &high)
	}
	if err != nil || low > high {
		return 32768, 60999 // the kernel's default
	}
	return low, high
}

// The message type, and sizes and offsets of inet_diag_req and inet_diag_msg (linux/inet_diag.h).
const (
	diagGetTCP      = 18 // TCPDIAG_GETSOCK
	diagRequestSize = unix.SizeofNlMsghdr + 60
	diagStates      = 52 // in the request
	diagAnswerSize  = 72
	diagSockID      = 4 // in both: source port, destination port, source address, destination address
)

// connectionsTo counts the connections from local ports of a range to these ports, those in TIME_WAIT included
// (sock_diag(7)).
func connectionsTo(ports []uint16, low, high uint16) (map[portPair]int, error) {
	used := map[portPair]int{}
	if len(ports) == 0 {
		return used, nil
	}
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	defer func() { _ = unix.Close(fd) }()
	_ = unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Sec: 5}) // the kernel answers at once
	count := func(b []byte) {
		to := binary.BigEndian.Uint16(b[diagSockID+2:])
		from := binary.BigEndian.Uint16(b[diagSockID:])
		if _, found := slices.BinarySearch(ports, to); !found || from < low || from > high {
			return
		}
		size := 4
		if b[0] == unix.AF_INET6 {
			size = 16
		}
		source, _ := netip.AddrFromSlice(b[diagSockID+4:][:size])
		dest, _ := netip.AddrFromSlice(b[diagSockID+20:][:size])
		used[portPair{source.Unmap(), netip.AddrPortFrom(dest.Unmap(), to)}]++
	}
	if err := listConnections(fd, ports, count); err != nil {
		return nil, err
	}
	return used, nil
}

// listConnections calls f with the inet_diag_msg of each TCP connection. Where there is one destination port, the
// kernel sends no others. Each request walks the kernel's whole hash table, even an empty one. So this is the older
// request, which covers IPv4 and IPv6 in one walk.
func listConnections(fd int, ports []uint16, f func([]byte)) error {
	request := make([]byte, diagRequestSize)
	binary.NativeEndian.PutUint32(request, diagRequestSize)
	binary.NativeEndian.PutUint16(request[4:], diagGetTCP)
	binary.NativeEndian.PutUint16(request[6:], unix.NLM_F_REQUEST|unix.NLM_F_DUMP)
	body := request[unix.SizeofNlMsghdr:]
	binary.NativeEndian.PutUint32(body[diagStates:], ^uint32(1<<unix.BPF_TCP_LISTEN))
	if len(ports) == 1 {
		binary.BigEndian.PutUint16(body[diagSockID+2:], ports[0])
	}
	if err := unix.Sendto(fd, request, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return os.NewSyscallError("sendto", err)
	}
	for buffer := make([]byte, 64<<10); ; {
		n, _, err := unix.Recvfrom(fd, buffer, 0)
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return os.NewSyscallError("recvfrom", err)
		}
		if done, err := walkMessages(buffer[:n], f); done || err != nil {
			return err
		}
	}
}

// walkMessages calls f for each connection in a netlink datagram, and reports whether the list ends there. Unlike
// syscall.ParseNetlinkMessage, it allocates nothing.
func walkMessages(b []byte, f func([]byte)) (done bool, err error) {
	for len(b) >= unix.SizeofNlMsghdr {
		size, kind := int(binary.NativeEndian.Uint32(b)), binary.NativeEndian.Uint16(b[4:])
		if size < unix.SizeofNlMsghdr || size > len(b) {
			return false, fmt.Errorf("list connections: %w", unix.EBADMSG)
		}
		switch data := b[unix.SizeofNlMsghdr:size]; {
		case kind == unix.NLMSG_DONE:
			return true, nil
		case kind == unix.NLMSG_ERROR && len(data) >= 4:
			return false, os.NewSyscallError("sock_diag", syscall.Errno(-int32(binary.NativeEndian.Uint32(data))))
		case len(data) >= diagAnswerSize:
			f(data)
		}
		padded := (size + unix.NLMSG_ALIGNTO - 1) &^ (unix.NLMSG_ALIGNTO - 1)
		b = b[min(padded, len(b)):]
	}
	return false, nil
}

// readTCPTotals returns the zero value if the kernel does not provide the totals.
func readTCPTotals() tcpTotals {
	snmp, _ := os.ReadFile("/proc/net/snmp") // parseTCPTotals notices what is missing
	sockstat, _ := os.ReadFile("/proc/net/sockstat")
	sockstat6, _ := os.ReadFile("/proc/net/sockstat6")
	return parseTCPTotals(string(snmp), string(sockstat), string(sockstat6))
}

func parseTCPTotals(snmp, sockstat, sockstat6 string) tcpTotals {
	scanLine := func(text, label, format string, into ...any) bool {
		_, line, _ := strings.Cut(text, label)
		_, err := fmt.Sscanf(line, format, into...)
		return err == nil
	}
	var dialled, accepted, ipv4, ipv6, timeWait, other int64
	_, snmp, _ = strings.Cut(snmp, "Tcp: RtoAlgorithm RtoMin RtoMax MaxConn ActiveOpens PassiveOpens ")
	if !scanLine(snmp, "Tcp: ", "%d %d %d %d %d %d", &other, &other, &other, &other, &dialled, &accepted) ||
		!scanLine(sockstat, "TCP: ", "inuse %d orphan %d tw %d", &ipv4, &other, &timeWait) {
		return tcpTotals{}
	}
	scanLine(sockstat6, "TCP6: ", "inuse %d", &ipv6) // a kernel without IPv6 has no such file
	return tcpTotals{opened: dialled + accepted, sockets: ipv4 + ipv6 + timeWait}
}
