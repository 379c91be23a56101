package link

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// RaftStream is the raft.StreamLayer over a link. It keeps track of all its connections, dialed and accepted, because Raft itself closes only
// those that are not in use.
type RaftStream struct {
	*connListener
	dialer *Dialer
	ctx    context.Context // ends dials
	end    context.CancelFunc

	mu       sync.Mutex
	conns    map[*streamConn]struct{}       // nil after CloseAll
	isolated bool                           // there are no connections, and none are made
	trusts   func([]*x509.Certificate) bool // of the last recheck; nil before the first
}

type streamConn struct {
	net.Conn
	stream *RaftStream
}

// NewRaftStream returns a stream that dials with d. address is this gateway's, as Raft knows it.
func NewRaftStream(address raft.ServerAddress, d *Dialer) *RaftStream {
	s := &RaftStream{connListener: newConnListener(raftAddress(address)), dialer: d, conns: map[*streamConn]struct{}{}}
	s.ctx, s.end = context.WithCancel(d.Life)
	return s
}

var (
	errIsolated   = errors.New("dial gateway: this gateway has no connections to others until its disk works")
	errDistrusted = errors.New("dial gateway: the certificate of the other gateway is not trusted any more")
)

// Dial implements raft.StreamLayer. Raft must close the connection.
func (s *RaftStream) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	to, err := ParseTarget(string(address))
	if err != nil {
		return nil, err
	}
	if s.Isolated() {
		return nil, errIsolated
	}
	if s.dialer.IsClone != nil && s.dialer.IsClone() {
		return nil, errors.New("dial gateway: another gateway runs with this gateway's id")
	}
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	conn, err := s.dialer.Dial(ctx, to, ForRaft)
	if err != nil {
		return nil, err
	}
	return s.track(conn)
}

// Accept implements net.Listener. Raft must close the connection. While the stream is isolated it closes new connections itself.
func (s *RaftStream) Accept() (net.Conn, error) {
	for {
		conn, err := s.connListener.Accept()
		if err != nil {
			return nil, err
		}
		if c, err := s.track(conn); err == nil {
			return c, nil
		}
	}
}

// track keeps a connection, or closes it if the stream may not have any.
func (s *RaftStream) track(conn net.Conn) (net.Conn, error) {
	c := &streamConn{Conn: conn, stream: s}
	if err := s.add(c); err != nil {
		conn.Close()
		return nil, err
	}
	return c, nil
}

func (s *RaftStream) add(c *streamConn) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.conns == nil:
		return net.ErrClosed
	case s.isolated:
		return errIsolated
	case s.trusts != nil && !c.trusted(s.trusts): // the authorities have changed since it was dialed
		return errDistrusted
	}
	s.conns[c] = struct{}{}
	return nil
}

// trusted reports whether the certificate at the other end of a dialed connection is trusted. The port checks the accepted ones.
func (c *streamConn) trusted(trusts func([]*x509.Certificate) bool) bool {
	tc, dialed := c.Conn.(*tls.Conn)
	return !dialed || trusts(tc.ConnectionState().PeerCertificates)
}

// drop closes connections. Closing one over TLS may take time, so the lock must not be held.
func drop(conns []*streamConn) {
	for _, c := range conns {
		c.Conn.Close() // its owner's Close follows when it notices
	}
}

// Isolated reports whether Isolate is in force.
func (s *RaftStream) Isolated() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.isolated
}

// Isolate closes every connection and allows no new ones, or ends that. It returns false if nothing changed.
func (s *RaftStream) Isolate(on bool) (changed bool) {
	s.mu.Lock()
	if s.conns == nil || s.isolated == on {
		s.mu.Unlock()
		return false
	}
	s.isolated = on
	open := slices.Collect(maps.Keys(s.conns)) // none if the stream was isolated
	s.mu.Unlock()
	drop(open)
	return true
}

// recheck closes the dialed connections to gateways whose certificates are no longer trusted. The port does the same for accepted ones.
func (s *RaftStream) recheck(trusts func([]*x509.Certificate) bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.trusts = trusts
	for c := range s.conns {
		if !c.trusted(trusts) {
			c.Conn.(*tls.Conn).NetConn().Close()
		}
	}
}

// Close implements net.Conn.
func (c *streamConn) Close() error {
	c.stream.mu.Lock()
	delete(c.stream.conns, c)
	c.stream.mu.Unlock()
	return c.Conn.Close()
}

// CloseAll ends dials and closes every connection, even those in use.
func (s *RaftStream) CloseAll() {
	s.end()
	s.mu.Lock()
	open := slices.Collect(maps.Keys(s.conns))
	s.conns = nil
	s.mu.Unlock()
	drop(open)
}

// raftAddress is a net.Addr of the form "<id>@<host:port>".
type raftAddress string

// Network implements net.Addr.
func (raftAddress) Network() string { return "tcp" }

// String implements net.Addr.
func (a raftAddress) String() string { return string(a) }
