package link

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// unacknowledgedLimit is how long sent bytes may stay unacknowledged before the kernel closes a connection. Without it a snapshot transfer into a
// black hole would last for hours, because its deadline grows with its size.
const unacknowledgedLimit = 15 * time.Second

var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 5 * time.Second, Interval: 3 * time.Second, Count: 3}

// socketOptions is the Control function of dialed and accepted sockets.
func socketOptions(_, _ string, c syscall.RawConn) error {
	var err error
	if e := c.Control(func(fd uintptr) {
		err = limitUnacknowledged(int(fd), unacknowledgedLimit)
	}); e != nil {
		return e
	}
	return err
}

// Dialer opens connections to other gateways' ports. Its fields are set before the first dial and not changed afterwards.
type Dialer struct {
	Life    context.Context // ends every dial; net/http does not pass the caller's context on
	Self    fsm.GatewayID
	Name    string        // sent in the hello, see Hello.Name
	Timeout time.Duration // for connecting and the handshake together
	// Cluster returns the cluster that this gateway belongs to, empty while there is none.
	Cluster func() string
	// Elsewhere returns another address to try for a gateway, empty for none.
	Elsewhere func(fsm.GatewayID, Purpose) string

	// IsClone reports whether another gateway runs with this id. A clone makes no Raft connections, because the clone
	// of an only voter would be a second leader. It may be nil.
	IsClone func() bool

	// TLS returns the present configuration, nil for a plain connection. The function is nil without TLS; the next two are not called then.
	TLS func() *tls.Config
	// Identify checks that the owner of a certificate may be the gateway id, which calls itself name (empty when it does not say).
	Identify func(c *x509.Certificate, id fsm.GatewayID, name string) error
	// TLSFailed is told why a TLS connection was not made, whichever side refused it.
	TLSFailed func(error)

	// Via is for tests: it returns the address of a faulty link that leads to the given address.
	Via func(address string) string
}

// DialError says that no connection was made: nothing was sent that the other gateway could act on.
type DialError struct{ err error }

func (e *DialError) Error() string { return e.err.Error() }
func (e *DialError) Unwrap() error { return e.err }

// Dial connects and does the handshake. Host names are resolved at each dial. If the gateway is not found at its address, Dial tries the address
// that Elsewhere knows. The caller must close the connection. Errors are of type *DialError.
func (d *Dialer) Dial(ctx context.Context, to Target, why Purpose) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, d.Timeout)
	defer cancel()
	defer context.AfterFunc(d.Life, cancel)()
	other := d.Elsewhere(to.ID, why)
	if other == to.Address {
		other = ""
	}
	first := ctx
	if other != "" { // keep half of the time for the second address: nothing may answer at the first one
		half, cancel := context.WithTimeout(ctx, d.Timeout/2)
		defer cancel()
		first = half
	}
	conn, err := d.attempt(first, to, why)
	if err == nil {
		return conn, nil
	}
	if other != "" {
		if conn, e := d.attempt(ctx, Target{to.ID, other}, why); e == nil {
			return conn, nil
		}
	}
	return nil, &DialError{fmt.Errorf("dial gateway: %w", err)}
}

func (d *Dialer) attempt(ctx context.Context, to Target, why Purpose) (net.Conn, error) {
	nd := net.Dialer{KeepAliveConfig: keepAlive, Control: socketOptions}
	address := to.Address
	if d.Via != nil {
		address = d.Via(address)
	}
	conn, err := nd.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	raw := conn
	stop := context.AfterFunc(ctx, func() { raw.SetDeadline(time.Unix(1, 0)) })
	err = d.handshake(ctx, &conn, to, why)
	if !stop() && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

// handshake wraps *conn in TLS, if it is configured, and sends the hello.
func (d *Dialer) handshake(ctx context.Context, conn *net.Conn, to Target, why Purpose) error {
	secured, err := d.secure(ctx, conn, to)
	if err != nil {
		return err
	}
	err = WriteHello(*conn, Hello{Cluster: d.Cluster(), Source: d.Self, Target: to.ID, Name: d.Name, Purpose: why})
	if err == nil {
		err = ReadAnswer(*conn)
	}
	if err != nil && secured {
		d.TLSFailed(err) // in TLS 1.3 the other side refuses our certificate only after our handshake has succeeded
	}
	return err
}

// secure wraps *conn in TLS, if it is configured, and checks who answered.
func (d *Dialer) secure(ctx context.Context, conn *net.Conn, to Target) (done bool, err error) {
	if d.TLS == nil || d.TLS() == nil {
		return false, nil
	}
	config := d.TLS()
	if d.Cluster() != "" {
		config = nameTarget(config, to.ID)
	}
	c := tls.Client(*conn, config)
	*conn = c
	if err := c.HandshakeContext(ctx); err != nil {
		if !IsAlert(err) {
			d.TLSFailed(err)
		}
		return false, fmt.Errorf("handshake TLS: %w", err)
	}
	if err := d.Identify(c.ConnectionState().PeerCertificates[0], to.ID, ""); err != nil {
		return false, fmt.Errorf("identify gateway: %w", err)
	}
	return true, nil
}

// IsAlert reports whether an error is an alert that the other side sent (RFC 8446 section 6). Before the end of the handshake anybody can send one.
func IsAlert(err error) bool {
	var remote *net.OpError
	return errors.As(err, &remote) && remote.Op == "remote error"
}
