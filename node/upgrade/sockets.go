package upgrade

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// Sockets keeps a descriptor of each listening socket. So a socket and its queue outlive the server that accepts from
// it, and can go to a successor.
type Sockets struct {
	mu     sync.Mutex
	list   []*socket
	closed bool
}

type socketLabel struct {
	Name    string         `json:"name"`
	Address string         `json:"address"` // as configured
	Bound   netip.AddrPort `json:"bound"`
}

type socket struct {
	socketLabel
	fd   int
	used bool // false: inherited, and no server of this process has asked for it
}

// Listen is a listen.Func. It binds a new socket only if there is none for the address.
func (s *Sockets) Listen(ctx context.Context, name, address string, o *net.ListenConfig) (net.Listener, error) {
	wanted := resolveAddress(address)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, net.ErrClosed
	}
	if kept := s.findSocket(name, address, wanted); kept != nil {
		kept.Name, kept.Address, kept.used = name, address, true
		fd, err := duplicateDescriptor(kept.fd)
		if err != nil {
			return nil, err
		}
		file := os.NewFile(uintptr(fd), name)
		defer file.Close()
		return net.FileListener(file)
	}
	ln, err := s.bindSocket(ctx, address, wanted.Port(), *o)
	if err != nil {
		return nil, err
	}
	kept := &socket{socketLabel: socketLabel{name, address, resolveAddress(ln.Addr().String())}, used: true}
	err = withDescriptor(ln.(*net.TCPListener), func(fd int) (err error) {
		setReusePort(fd, 0)
		kept.fd, err = duplicateDescriptor(fd)
		return err
	})
	if err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	s.list = append(s.list, kept)
	return ln, nil
}

// findSocket goes by name and address, or by the address alone for a listener that was renamed.
func (s *Sockets) findSocket(name, address string, wanted netip.AddrPort) *socket {
	for _, kept := range s.list {
		if kept.Name == name && kept.Address == address || !kept.used && kept.Bound == wanted {
			return kept
		}
	}
	return nil
}

// bindSocket binds a new socket. If an address changes from 127.0.0.1:1883 to :1883, the old socket is in the way, but
// must stay until the upgrade has succeeded. SO_REUSEPORT on both, for a moment, lets them overlap.
func (s *Sockets) bindSocket(ctx context.Context, address string, port uint16, o net.ListenConfig) (net.Listener, error) {
	o.SetMultipathTCP(false) // a later configuration may give the socket to devices
	control, overlaps := o.Control, false
	for _, kept := range s.list {
		if !kept.used && kept.Bound.Port() == port {
			overlaps = true
			setReusePort(kept.fd, 1)
			defer setReusePort(kept.fd, 0)
		}
	}
	if overlaps {
		o.Control = func(network, address string, c syscall.RawConn) error {
			err := c.Control(func(fd uintptr) { setReusePort(int(fd), 1) })
			if err == nil && control != nil {
				err = control(network, address, c)
			}
			return err
		}
	}
	return o.Listen(ctx, "tcp", address)
}

func setReusePort(fd, value int) {
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEPORT, value) // bind reports the consequence
}

// resolveAddress gives all spellings of an address one value. It is zero for an address that bind will reject.
func resolveAddress(address string) netip.AddrPort {
	a, err := net.ResolveTCPAddr("tcp", address)
	if err != nil {
		return netip.AddrPort{}
	}
	ip := a.AddrPort().Addr().Unmap()
	if !ip.IsValid() || ip.IsUnspecified() {
		ip = netip.IPv6Unspecified()
	}
	return netip.AddrPortFrom(ip, uint16(a.Port))
}

// CheckAddress reports whether Listen could have the address. It takes no connection from an inherited socket.
func (s *Sockets) CheckAddress(name, address string) error {
	wanted := resolveAddress(address)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.findSocket(name, address, wanted) != nil {
		return nil
	}
	if slices.ContainsFunc(s.list, func(kept *socket) bool { return kept.Bound.Port() == wanted.Port() }) {
		host, _, _ := net.SplitHostPort(address)
		address = net.JoinHostPort(host, "0")
	}
	ln, err := net.Listen("tcp", address)
	if err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return ln.Close()
}

// copySockets returns a message for each socket. The caller closes their descriptors, also after an error.
func (s *Sockets) copySockets() (list []message, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, kept := range s.list {
		fd, err := duplicateDescriptor(kept.fd)
		if err != nil {
			return list, fmt.Errorf("copy socket: %w", err)
		}
		list = append(list, message{askSocket, encodeJSON(kept.socketLabel), []int{fd}})
	}
	return list, nil
}

// isUnused reports whether an inherited socket with this name has no server in this process.
func (s *Sockets) isUnused(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.list, func(kept *socket) bool { return kept.Name == name && !kept.used })
}

// closeUnused closes the inherited sockets that the configuration no longer has.
func (s *Sockets) closeUnused() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.list = slices.DeleteFunc(s.list, func(kept *socket) bool {
		if !kept.used {
			unix.Close(kept.fd)
		}
		return !kept.used
	})
}

// Close lets go of all sockets, so that each one closes with its server. It may be called again.
func (s *Sockets) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, kept := range s.list {
		unix.Close(kept.fd)
	}
	s.list, s.closed = nil, true
}
