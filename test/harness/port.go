package harness

import (
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"strconv"
	"sync"
)

// heldPort keeps a TCP port for one owner, also while that owner is not listening on it. A connection attempt is refused then, and a listener may
// open the port again. The system decides how well it is kept, see hold.
type heldPort struct {
	address string
	once    sync.Once
	close   func()
}

// holdPort holds address, an IPv4 host:port; "" means a free port of 127.0.0.1.
func holdPort(address string) (*heldPort, error) {
	if address == "" {
		address = "127.0.0.1:0"
	}
	ap, err := netip.ParseAddrPort(address)
	if err != nil || !ap.Addr().Is4() {
		return nil, fmt.Errorf("parse address: %q is not an IPv4 address with a port", address)
	}
	bound, closeIt, err := hold(ap)
	if err != nil {
		return nil, fmt.Errorf("hold port: %w", err)
	}
	return &heldPort{address: bound.String(), close: closeIt}, nil
}

// choosePort is hold without a socket: port 0 becomes a port that is free now and lies outside the range of outgoing connections.
func choosePort(ap netip.AddrPort) (netip.AddrPort, func(), error) {
	if ap.Port() == 0 {
		ports, err := FreePorts(1)
		if err != nil {
			return ap, nil, err
		}
		ap = netip.AddrPortFrom(ap.Addr(), uint16(ports[0]))
	}
	return ap, func() {}, nil
}

// listen opens a listener on the held port.
func (p *heldPort) listen() (net.Listener, error) {
	ln, err := net.Listen("tcp4", p.address)
	if err != nil {
		return nil, fmt.Errorf("listen tcp: %w", err)
	}
	return ln, nil
}

// release gives the port back. It is idempotent.
func (p *heldPort) release() {
	p.once.Do(p.close)
}

// Ports below the kernel's default ephemeral range (32768 and up), so that no outgoing connection takes one of them
// between the choice and the use.
const (
	freePortLow  = 20000
	freePortHigh = 32000
)

// portBlockSize is how many ports a process reserves at once.
const portBlockSize = 50

// reserved has the blocks of ports that this process owns. It listens on the first port of each until it ends, so other
// test processes choose other blocks. No port is given out twice: a test that stops a program must find its ports free.
var reserved struct {
	sync.Mutex
	locks []net.Listener
	left  []int
}

// FreePorts returns n distinct TCP ports that were free on 127.0.0.1 a moment ago, and that no other call returned,
// neither in this process nor in another one that still runs.
func FreePorts(n int) ([]int, error) {
	reserved.Lock()
	defer reserved.Unlock()
	ports := make([]int, 0, n)
	for len(ports) < n {
		if len(reserved.left) == 0 && !reservePortBlock() {
			return nil, fmt.Errorf("find ports: only %d of %d are free", len(ports), n)
		}
		port := reserved.left[0]
		reserved.left = reserved.left[1:]
		if ln, err := listenOnLoopback(port); err == nil {
			_ = ln.Close()
			ports = append(ports, port)
		}
	}
	return ports, nil
}

// reservePortBlock adds a random free block to reserved, whose lock the caller holds.
func reservePortBlock() bool {
	for _, block := range rand.Perm((freePortHigh - freePortLow) / portBlockSize) {
		first := freePortLow + block*portBlockSize
		if lock, err := listenOnLoopback(first); err == nil {
			reserved.locks = append(reserved.locks, lock)
			for port := first + 1; port < first+portBlockSize; port++ {
				reserved.left = append(reserved.left, port)
			}
			return true
		}
	}
	return false
}

func listenOnLoopback(port int) (net.Listener, error) {
	return net.Listen("tcp4", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
}
