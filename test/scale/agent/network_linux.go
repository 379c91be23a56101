package agent

import (
	"encoding/binary"
	"net/netip"
	"sync"
	"syscall"
)

// Network implements seam.Network. A device sends its CONNECT and then stays silent. A broker accepts everybody. Both
// answer at once, and close when the gateway does.
type Network struct {
	link    *Link
	first   int32 // lowest socket number
	carrier int

	accepting sync.Mutex // guards accept; taken before mu
	accept    func(int32, netip.AddrPort)

	mu    sync.Mutex
	pages []*[pageSize]socket // a single slice would pause the loops when it grows
	used  int32
	free  int32 // first of a list through socket.device; 0: none
}

const pageSize = 4096

type socket struct {
	ready  func(ended bool)
	device uint32
	broker uint16 // its port; 0: the peer is a device
	unread bool   // the CONNECT or CONNACK waits
	ended  bool
}

func (n *Network) addSocket(s socket) int32 {
	n.mu.Lock()
	defer n.mu.Unlock()
	fd := n.free
	if fd != 0 {
		n.free = int32(n.findSocket(fd).device)
	} else {
		if n.used%pageSize == 0 {
			n.pages = append(n.pages, new([pageSize]socket))
		}
		fd = n.first + n.used
		n.used++
	}
	*n.findSocket(fd) = s
	return fd
}

// findSocket needs n.mu.
func (n *Network) findSocket(fd int32) *socket {
	fd -= n.first
	return &n.pages[fd/pageSize][fd%pageSize]
}

func (s *socket) tellLoop() {
	if s.ready != nil && (s.unread || s.ended) {
		s.ready(s.ended)
	}
}

func (n *Network) connectDevice(device uint32) {
	n.accepting.Lock()
	defer n.accepting.Unlock()
	if n.accept == nil {
		n.link.Send(Closed, 0, device)
		return
	}
	ip := netip.AddrFrom4([4]byte{127, byte(device >> 16), byte(device >> 8), byte(device)})
	n.accept(n.addSocket(socket{device: device, unread: true}), netip.AddrPortFrom(ip, uint16(1024+device%60_001)))
}

func (n *Network) Listen(accept func(int32, netip.AddrPort)) {
	n.accepting.Lock()
	defer n.accepting.Unlock()
	if n.accept = accept; accept != nil {
		n.link.Send(Listening, 0, 0)
	}
}

func (n *Network) Dial(to netip.AddrPort) int32 { return n.addSocket(socket{broker: to.Port()}) }

func (n *Network) Watch(fd int32, ready func(bool)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	s := n.findSocket(fd)
	s.ready = ready
	s.tellLoop()
}

func (n *Network) Receive(fd int32, p []byte) (int, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	s := n.findSocket(fd)
	if !s.unread {
		return 0, s.ended
	}
	if s.unread = false; s.broker != 0 {
		return copy(p, Connack), true
	}
	return len(AppendConnect(p[:0], s.device)), true
}

func (n *Network) Send(fd int32, p []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	s := n.findSocket(fd)
	switch device, isConnect := ParseDevice(p); {
	case isConnect:
		s.device, s.unread = device, true
		n.link.Send(AtBroker, s.broker, device)
	case string(p) == Connack:
		n.link.Send(Accepted, 0, s.device)
	case string(p) == Disconnect:
		s.ended = true
	}
	s.tellLoop()
}

func (n *Network) Shutdown(fd int32) {
	n.mu.Lock()
	defer n.mu.Unlock()
	s := n.findSocket(fd)
	switch {
	case s.ended:
		return
	case s.broker == 0:
		n.link.Send(Closed, 0, s.device)
	default:
		n.link.Send(Will, 0, s.device)
	}
	s.ended = true
	s.tellLoop()
}

func (n *Network) Close(fd int32) {
	n.Watch(fd, nil)
	n.Shutdown(fd)
	n.Release(fd)
}

func (n *Network) Release(fd int32) {
	n.mu.Lock()
	defer n.mu.Unlock()
	*n.findSocket(fd), n.free = socket{device: uint32(n.free)}, fd
}

func (n *Network) Export(fd int32, b []byte) ([]byte, int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	s := n.findSocket(fd)
	return binary.BigEndian.AppendUint64(b, uint64(s.broker)<<32|uint64(s.device)), n.carrier
}

func (n *Network) Import(b []byte, carrier int) ([]byte, int) {
	_ = syscall.Close(carrier) // nothing was written
	rest, state := b[:len(b)-8], binary.BigEndian.Uint64(b[len(b)-8:])
	return rest, int(n.addSocket(socket{broker: uint16(state >> 32), device: uint32(state)}))
}
