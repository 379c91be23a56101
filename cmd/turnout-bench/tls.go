//go:build linux

package main

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"iter"
	"math/big"
	"net"
	"time"
)

// tlsLayer is TLS over the socket of a connection. The handshake runs as a coroutine of the loop: crypto/tls cannot be interrupted in a
// handshake other than by making its read wait.
type tlsLayer struct {
	t    *tls.Conn
	next func() (struct{}, bool)
	stop func()
	err  error
}

var errAbandoned = errors.New("handshake abandoned")

// newTLS puts TLS on c, whose bytes the session then is not given until resume has said that the handshake is done.
func newTLS(c *conn, config *tls.Config, server bool) *tlsLayer {
	t := &tlsLayer{}
	wire := &tlsWire{c: c}
	if server {
		t.t = tls.Server(wire, config)
	} else {
		t.t = tls.Client(wire, config)
	}
	t.next, t.stop = iter.Pull(func(yield func(struct{}) bool) {
		wire.wait = func() bool { return yield(struct{}{}) }
		t.err = t.t.Handshake()
		wire.wait = nil
		if server || t.err != nil {
			_ = wire.flush()
		}
	})
	return t
}

// resume goes on with the handshake; done false means that it waits for the peer.
func (t *tlsLayer) resume() (done bool, err error) {
	if _, waiting := t.next(); waiting {
		return false, nil
	}
	return true, t.err
}

func (t *tlsLayer) abandon() { t.stop() }

func (t *tlsLayer) read(p []byte) (int, error) { return t.t.Read(p) }

func (t *tlsLayer) write(p []byte) error {
	_, err := t.t.Write(p)
	return err
}

// tlsWire is the socket as crypto/tls sees it. Deadlines are the loop's.
type tlsWire struct {
	c    *conn
	wait func() bool // during the handshake; false: give up
	// flight is what was written during the handshake since the last wait. A client's last flight goes out with its first packet.
	flight []byte
}

func (w *tlsWire) flush() error {
	if len(w.flight) == 0 {
		return nil
	}
	p := w.flight
	w.flight = nil
	return w.c.rawWrite(p)
}

func (w *tlsWire) Read(p []byte) (int, error) {
	for {
		n, err := w.c.rawRead(p)
		if err != errAgain || w.wait == nil {
			return n, err
		}
		if err := w.flush(); err != nil {
			return 0, err
		}
		if !w.wait() {
			return 0, errAbandoned
		}
	}
}

func (w *tlsWire) Write(p []byte) (int, error) {
	if w.wait != nil || len(w.flight) > 0 {
		w.flight = append(w.flight, p...)
	}
	switch {
	case w.wait != nil:
		return len(p), nil
	case len(w.flight) > 0:
		return len(p), w.flush()
	}
	if err := w.c.rawWrite(p); err != nil {
		return 0, err
	}
	return len(p), nil
}

func (w *tlsWire) Close() error                     { return nil }
func (w *tlsWire) LocalAddr() net.Addr              { return nil }
func (w *tlsWire) RemoteAddr() net.Addr             { return &net.TCPAddr{} }
func (w *tlsWire) SetDeadline(time.Time) error      { return nil }
func (w *tlsWire) SetReadDeadline(time.Time) error  { return nil }
func (w *tlsWire) SetWriteDeadline(time.Time) error { return nil }

// clientTLS is what a device of the load generator offers: TLS 1.3 with X25519, the server's certificate unverified.
func clientTLS(serverName string) *tls.Config {
	return &tls.Config{
		InsecureSkipVerify: true,
		ServerName:         serverName,
		MinVersion:         tls.VersionTLS13,
		CurvePreferences:   []tls.CurveID{tls.X25519},
	}
}

// serverTLS is what the broker offers: the certificate of the files, or one made on the spot (ECDSA P-256) when there are none.
func serverTLS(certificate, key string) (*tls.Config, error) {
	var pair tls.Certificate
	var err error
	if certificate == "" {
		pair, err = selfSigned()
	} else {
		pair, err = tls.LoadX509KeyPair(certificate, key)
	}
	if err != nil {
		return nil, fmt.Errorf("load certificate: %w", err)
	}
	return &tls.Config{
		Certificates:           []tls.Certificate{pair},
		MinVersion:             tls.VersionTLS12,
		CurvePreferences:       []tls.CurveID{tls.X25519},
		SessionTicketsDisabled: true,
	}, nil
}

func selfSigned() (tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1),
		Subject:      pkix.Name{CommonName: "turnout-bench"},
		DNSNames:     []string{"localhost"},
		IPAddresses:  []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback},
		NotBefore:    time.Now().Add(-time.Hour),
		NotAfter:     time.Now().AddDate(1, 0, 0),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, err
}
