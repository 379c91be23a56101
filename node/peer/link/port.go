package link

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/liblog"
	"github.com/turnout-mqtt/turnout/node/peer/wire"
	"github.com/turnout-mqtt/turnout/proxy/listen"
)

// Limits of connections. A cluster of 50 gateways needs a few hundred.
const (
	maxHandshakes  = 256  // connections without a hello yet
	maxOneSource   = 64   // of those, from one source: a flood from one host leaves room for the others
	maxConnections = 2048 // all
)

// port is the listener. It owns a connection until the handshake is done, then hands it to Raft's listener or to that of the calls, whose user must
// close it. stop closes what is left and waits for all of it.
type port struct {
	listener net.Listener
	tls      func() *tls.Config                     // returns the present configuration, nil for plain connections
	timeout  time.Duration                          // of the handshake, TLS included
	admit    func(Hello, *x509.Certificate) Refusal // the certificate is nil without TLS
	refused  func(Refusal)
	// tlsFailed is told why a TLS handshake failed.
	tlsFailed func(error)
	// trusts reports whether the present authorities vouch for a chain of certificates, whether or not it has expired.
	trusts  func([]*x509.Certificate) bool
	guests  *Guests // may be nil
	logger  *slog.Logger
	repeats liblog.Repeats

	self     fsm.GatewayID
	mistaken func() // see Config.Mistaken

	calls *connListener
	raft  atomic.Pointer[RaftStream] // nil while this gateway is not a member

	mu          sync.Mutex // guards what follows, and Conn, chain and hello of a peerConn until it is handed over
	closed      bool
	conns       map[*peerConn]struct{}
	handshaking map[netip.Prefix]int // connections without a hello yet, by source
	handshakes  int                  // their sum
	done        sync.WaitGroup       // the accept loop, and every connection until its owner has closed it
}

// peerConn is a connection after the handshake. Its owner must close it.
type peerConn struct {
	net.Conn
	source netip.Prefix
	hello  Hello
	port   *port
	once   sync.Once
	chain  []*x509.Certificate // of the other side; nil without TLS
	// distrusted says that the authority behind chain was withdrawn: no further call is answered.
	distrusted atomic.Bool
	streaming  atomic.Bool // it carries a stream
}

// Close implements net.Conn.
func (c *peerConn) Close() error {
	err := c.Conn.Close()
	c.once.Do(func() { c.port.forget(c) })
	return err
}

// Listen listens on the address of a port.
func Listen(ctx context.Context, address string) (net.Listener, error) {
	return ListenWith(ctx, nil, address)
}

// ListenWith is Listen with a socket that the caller supplies.
func ListenWith(ctx context.Context, sockets listen.Func, address string) (net.Listener, error) {
	l, err := sockets.Open(ctx, "peer", address, &net.ListenConfig{KeepAliveConfig: keepAlive, Control: socketOptions})
	if err != nil {
		return nil, fmt.Errorf("listen peer: %w", err)
	}
	return l, nil
}

// newPort returns a port that does not accept yet. The caller sets the functions, timeout and logger.
func newPort(listener net.Listener) *port {
	return &port{listener: listener, calls: newConnListener(listener.Addr()), handshaking: map[netip.Prefix]int{}, conns: map[*peerConn]struct{}{}}
}

// start begins to accept.
func (p *port) start() { p.done.Go(p.acceptLoop) }

// stop closes the listener and all connections, and waits until their owners have let go of them.
func (p *port) stop() {
	p.abort()
	p.calls.Close()
	if s := p.raft.Load(); s != nil {
		s.Close()
	}
	p.done.Wait()
}

// abort closes the listener and all connections, and waits for nothing.
func (p *port) abort() {
	p.listener.Close()
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.dropConnections()
}

// dropConnections closes all connections. Closing one over TLS may take time, so the lock is not held meanwhile.
func (p *port) dropConnections() {
	var conns []net.Conn
	p.mu.Lock()
	for c := range p.conns {
		conns = append(conns, c.Conn)
	}
	p.mu.Unlock()
	for _, c := range conns {
		c.Close() // the owner's Close follows when its read fails
	}
}

// recheck applies changed authorities to all connections: see Link.RecheckCertificates.
func (p *port) recheck() {
	var broken []*peerConn
	p.mu.Lock()
	for c := range p.conns {
		if c.chain == nil || p.trusts(c.chain) {
			continue
		}
		c.distrusted.Store(true)
		if c.hello.Purpose == ForRaft || c.streaming.Load() {
			broken = append(broken, c)
		}
	}
	p.mu.Unlock()
	for _, c := range broken {
		c.Conn.Close() // its owner's Close follows when it notices
	}
}

func (p *port) acceptLoop() {
	for {
		conn, err := p.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil {
			p.logger.Warn("cannot accept connections of other gateways", "error", err)
			time.Sleep(50 * time.Millisecond) // usually out of file descriptors
			continue
		}
		if tcp, ok := conn.(*net.TCPConn); ok {
			_ = tcp.SetKeepAliveConfig(keepAlive) // an inherited listener has the defaults
		}
		c := &peerConn{Conn: conn, source: wire.SourceOf(conn.RemoteAddr()), port: p}
		if !p.track(c) {
			conn.Close()
			continue
		}
		go p.introduce(c)
	}
}

// track makes stop close the connection and wait for it, unless there are too many.
func (p *port) track(c *peerConn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return false
	}
	if len(p.conns) >= maxConnections || p.handshakes >= maxHandshakes || p.handshaking[c.source] >= maxOneSource {
		p.refused(RefusedBusy)
		return false
	}
	p.conns[c] = struct{}{}
	p.handshakes++
	p.handshaking[c.source]++
	p.done.Add(1)
	return true
}

// introduced frees the place that a connection had during its handshake.
func (p *port) introduced(c *peerConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.handshakes--
	if p.handshaking[c.source]--; p.handshaking[c.source] == 0 {
		delete(p.handshaking, c.source)
	}
}

func (p *port) forget(c *peerConn) {
	p.mu.Lock()
	delete(p.conns, c)
	p.mu.Unlock()
	p.done.Done()
}

// introduce does the handshake of an accepted connection, then hands the connection over or closes it.
func (p *port) introduce(c *peerConn) {
	deadline := time.Now().Add(p.timeout)
	c.Conn.SetDeadline(deadline)
	l, reason := p.handshake(c, deadline)
	p.introduced(c)
	if reason != Accepted {
		p.refused(reason)
		if !p.repeats.Quiet(reason.String()) {
			p.logger.Info("peer connection refused", "reason", reason.String(), "remote", c.RemoteAddr().String())
		}
		c.Close()
		return
	}
	c.Conn.SetDeadline(time.Time{})
	if l == nil || !l.give(c) {
		c.Close()
	}
}

// handshake returns the listener that gets the connection, nil for a guest that was served.
func (p *port) handshake(c *peerConn, deadline time.Time) (*connListener, Refusal) {
	var certificate *x509.Certificate
	if config := p.tls(); config != nil {
		isGuest := false
		extended := p.guests.extendConfig(config, &isGuest)
		if p.mistaken != nil {
			extended = watchTarget(extended, p.self, p.mistaken)
		}
		tc := tls.Server(c.Conn, extended)
		ctx, cancel := context.WithDeadline(context.Background(), deadline)
		err := tc.HandshakeContext(ctx)
		cancel()
		if err != nil {
			p.logger.Debug("peer TLS handshake", "error", err)
			if !IsAlert(err) { // anybody could have sent an alert
				p.tlsFailed(err)
			}
			return nil, orTimeout(err, RefusedTLS)
		}
		if isGuest {
			p.guests.Serve(tc)
			return nil, Accepted
		}
		chain := tc.ConnectionState().PeerCertificates // verified, so there is one
		p.mu.Lock()
		c.Conn, c.chain = tc, chain // under the lock: stop and review read them
		p.mu.Unlock()
		if p.tls() != config && !p.trusts(chain) { // the authorities changed meanwhile, and recheck may have run before
			return nil, RefusedTLS
		}
		certificate = chain[0]
	}
	var from io.Reader = c.Conn
	if certificate == nil && p.mistaken != nil {
		from = watchPlainPort(c.Conn, p.self, p.mistaken)
	}
	h, err := ReadHello(from)
	var refused *RefusedError
	switch {
	case errors.As(err, &refused):
		WriteAnswer(c.Conn, refused.Reason)
		return nil, refused.Reason
	case err != nil:
		return nil, orTimeout(err, RefusedMalformed)
	}
	p.mu.Lock()
	c.hello = h // from here on, recheck closes a connection for Raft
	p.mu.Unlock()
	if c.distrusted.Load() {
		return nil, RefusedTLS
	}
	l := p.calls
	reason := p.admit(h, certificate)
	if h.Purpose == ForRaft && reason == Accepted {
		if s := p.raft.Load(); s != nil {
			l = s.connListener
		} else {
			reason = RefusedNotAdmitted
		}
	}
	if err := WriteAnswer(c.Conn, reason); err != nil && reason == Accepted {
		return nil, orTimeout(err, RefusedMalformed)
	}
	return l, reason
}

// orTimeout tells a timeout from everything else that ends a handshake.
func orTimeout(err error, otherwise Refusal) Refusal {
	if errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded) {
		return RefusedTimeout
	}
	return otherwise
}

// connListener is a net.Listener that accepts the connections which the port gives to it.
type connListener struct {
	address net.Addr
	conns   chan net.Conn
	closed  chan struct{}
	once    sync.Once
}

func newConnListener(address net.Addr) *connListener {
	return &connListener{address: address, conns: make(chan net.Conn), closed: make(chan struct{})}
}

// give waits until the connection is accepted. It returns false when the listener is closed; the caller keeps the connection.
func (l *connListener) give(c net.Conn) bool {
	select {
	case l.conns <- c:
		return true
	case <-l.closed:
		return false
	}
}

// Accept implements net.Listener.
func (l *connListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *connListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// Addr implements net.Listener.
func (l *connListener) Addr() net.Addr { return l.address }
