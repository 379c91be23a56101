package stub

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"
)

// Network connects clients and servers in memory. A goroutine that waits for it lets the clock of testing/synctest
// advance, which a socket does not. The zero value is ready for use.
type Network struct {
	mu        sync.Mutex // guards the rest
	listeners map[endpoint]*listener
	lastPort  uint16
}

type endpoint struct {
	network string // "tcp" or "udp"
	address netip.AddrPort
}

// FreeAddress returns a new address on 127.0.0.1. It refuses connections until somebody listens there.
func (n *Network) FreeAddress() netip.AddrPort {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lastPort = max(n.lastPort+1, 20000)
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), n.lastPort)
}

// Listen accepts connections at an address. With "udp", each client gets a connection that keeps message boundaries.
func (n *Network) Listen(network string, address netip.AddrPort) net.Listener {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listeners == nil {
		n.listeners = map[endpoint]*listener{}
	}
	l := &listener{address: address, backlog: make(chan net.Conn), closed: make(chan struct{})}
	l.close = sync.OnceFunc(func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.listeners, endpoint{network, address})
		close(l.closed)
	})
	n.listeners[endpoint{network, address}] = l
	return l
}

// DialContext connects to a listener. The address must be an IP address with a port.
func (n *Network) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	to, _ := netip.ParseAddrPort(address) // nobody listens at an invalid address
	n.mu.Lock()
	l := n.listeners[endpoint{network, to}]
	n.mu.Unlock()
	refused := &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
	if l == nil {
		return nil, refused
	}
	from := net.TCPAddrFromAddrPort(n.FreeAddress())
	client, server := newConn(from, l.Addr()), newConn(l.Addr(), from)
	var dialed, accepted net.Conn = client, server
	if network == "udp" {
		dialed, accepted = packetConn{Conn: dialed}, packetConn{Conn: accepted}
	}
	select {
	case l.backlog <- accepted:
		go client.copyTo(server)
		go server.copyTo(client)
		return dialed, nil
	case <-l.closed:
		return nil, refused
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

type listener struct {
	address netip.AddrPort
	backlog chan net.Conn
	closed  chan struct{}
	close   func()
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.backlog:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error   { l.close(); return nil }
func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.address) }

// conn has a pipe for each direction. A pipe has no buffer, so copyTo adds one: both sides may write at the same time.
type conn struct {
	net.Conn                 // for reading
	out             net.Conn // for writing
	arriving, going net.Conn // the other ends of these two pipes
	local, remote   net.Addr
}

func newConn(local, remote net.Addr) *conn {
	c := &conn{local: local, remote: remote}
	c.Conn, c.arriving = net.Pipe()
	c.out, c.going = net.Pipe()
	return c
}

// copyTo discards what a closed peer cannot take. As with TCP, the write succeeds and the next read reports the end.
func (c *conn) copyTo(peer *conn) {
	_, _ = io.Copy(peer.arriving, c.going)
	_, _ = io.Copy(io.Discard, c.going)
	_ = peer.arriving.Close()
}

func (c *conn) Write(b []byte) (int, error)        { return c.out.Write(b) }
func (c *conn) Close() error                       { return errors.Join(c.Conn.Close(), c.out.Close()) }
func (c *conn) LocalAddr() net.Addr                { return c.local }
func (c *conn) RemoteAddr() net.Addr               { return c.remote }
func (c *conn) SetWriteDeadline(t time.Time) error { return c.out.SetWriteDeadline(t) }

func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// packetConn is a net.PacketConn, which tells DNS clients and servers to send messages without a length.
type packetConn struct{ net.Conn }

func (c packetConn) ReadFrom(b []byte) (int, net.Addr, error) {
	n, err := c.Read(b)
	return n, c.RemoteAddr(), err
}

func (c packetConn) WriteTo(b []byte, _ net.Addr) (int, error) { return c.Write(b) }
