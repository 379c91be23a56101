package proxy

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	crand "crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/listenertls"
)

// authority issues certificates for tests.
type authority struct {
	t    testing.TB
	dir  string
	pair tls.Certificate
	next int64
}

func newAuthority(t testing.TB, name string) *authority {
	t.Helper()
	a := &authority{t: t, dir: t.TempDir()}
	a.pair = a.issue(&x509.Certificate{
		Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	})
	return a
}

// issue completes what is left out of a template: valid for an hour, for servers and clients.
func (a *authority) issue(tmpl *x509.Certificate) tls.Certificate {
	a.t.Helper()
	priv, err := ecdsa.GenerateKey(elliptic.P256(), crand.Reader)
	if err != nil {
		a.t.Fatal(err)
	}
	a.next++
	tmpl.SerialNumber = big.NewInt(a.next)
	tmpl.NotBefore = time.Now().Add(-2 * time.Hour)
	if tmpl.NotAfter.IsZero() {
		tmpl.NotAfter = time.Now().Add(time.Hour)
	}
	if !tmpl.IsCA {
		tmpl.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	}
	parent, signer := tmpl, any(priv)
	if a.pair.Leaf != nil {
		parent, signer = a.pair.Leaf, a.pair.PrivateKey
	}
	der, err := x509.CreateCertificate(crand.Reader, tmpl, parent, &priv.PublicKey, signer)
	if err != nil {
		a.t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		a.t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: priv, Leaf: leaf}
}

// server issues a certificate for mqtt.example.com and 127.0.0.1 and writes it to the files cert.pem and key.pem.
func (a *authority) server(notAfter time.Time) (certFile, keyFile string) {
	a.t.Helper()
	p := a.issue(&x509.Certificate{DNSNames: []string{"mqtt.example.com"}, IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, NotAfter: notAfter})
	key, err := x509.MarshalPKCS8PrivateKey(p.PrivateKey)
	if err != nil {
		a.t.Fatal(err)
	}
	return a.write("cert.pem", "CERTIFICATE", p.Certificate[0]), a.write("key.pem", "PRIVATE KEY", key)
}

func (a *authority) client(name string, notAfter time.Time) tls.Certificate {
	return a.issue(&x509.Certificate{Subject: pkix.Name{CommonName: name}, NotAfter: notAfter})
}

func (a *authority) write(name, kind string, der []byte) string {
	a.t.Helper()
	path := filepath.Join(a.dir, name)
	if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600); err != nil {
		a.t.Fatal(err)
	}
	return path
}

func (a *authority) roots() *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AddCert(a.pair.Leaf)
	return pool
}

// connected returns the two ends of a connection.
func connected() (a, b net.Conn, err error) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, nil, err
	}
	defer ln.Close()
	if b, err = net.Dial("tcp", ln.Addr().String()); err != nil {
		return nil, nil, err
	}
	if a, err = ln.Accept(); err != nil {
		_ = b.Close()
	}
	return a, b, err
}

// shake carries a handshake out and returns what the two sides make of it.
func shake(t testing.TB, server, client *tls.Config) (atServer, atClient tls.ConnectionState, serverErr, clientErr error) {
	t.Helper()
	a, b, err := connected()
	if err != nil {
		return tls.ConnectionState{}, tls.ConnectionState{}, err, err
	}
	defer a.Close()
	defer b.Close()
	deadline := time.Now().Add(time.Minute)
	_, _ = a.SetDeadline(deadline), b.SetDeadline(deadline)
	s, c := tls.Server(a, server), tls.Client(b, client)
	done := make(chan struct{})
	go func() {
		defer close(done)
		if serverErr = s.Handshake(); serverErr == nil {
			_, _ = s.Write([]byte{1}) // brings tickets along, if there are any
		}
		_ = a.Close()
	}()
	if clientErr = c.Handshake(); clientErr == nil {
		_, clientErr = c.Read(make([]byte, 1)) // TLS 1.3: how the server takes the client's certificate shows here
	}
	_ = b.Close()
	<-done
	return s.ConnectionState(), c.ConnectionState(), serverErr, clientErr
}

// TestBrokerTLS meets a broker with what specs say about it.
func TestBrokerTLS(t *testing.T) {
	ca, other := newAuthority(t, "brokers"), newAuthority(t, "others")
	cert, key := ca.server(time.Time{})
	broker, err := listenertls.Load(TLSConfig{CertFile: cert, KeyFile: key})
	if err != nil {
		t.Fatal(err)
	}
	caFile := "file:" + ca.write("ca.pem", "CERTIFICATE", ca.pair.Certificate[0])
	otherFile := "file:" + other.write("ca.pem", "CERTIFICATE", other.pair.Certificate[0])
	t.Setenv("TURNOUT_TEST_CA", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.pair.Certificate[0]})))
	for i, tc := range []struct {
		spec    fsm.UpstreamTLS
		address string
		sni     string
		good    bool
	}{
		{fsm.UpstreamTLS{CA: caFile}, "mqtt.example.com:8883", "mqtt.example.com", true},
		{fsm.UpstreamTLS{CA: caFile}, "127.0.0.1:8883", "", true},
		{fsm.UpstreamTLS{CA: caFile}, "127.0.0.2:8883", "", false},
		{fsm.UpstreamTLS{CA: caFile}, "[::1]:8883", "", false},
		{fsm.UpstreamTLS{CA: caFile}, "elsewhere.example.com:8883", "elsewhere.example.com", false},
		{fsm.UpstreamTLS{CA: "env:TURNOUT_TEST_CA", ServerName: "mqtt.example.com"}, "10.0.0.1:8883", "mqtt.example.com", true},
		{fsm.UpstreamTLS{CA: otherFile}, "mqtt.example.com:8883", "mqtt.example.com", false},
		{fsm.UpstreamTLS{}, "mqtt.example.com:8883", "mqtt.example.com", false},
		{fsm.UpstreamTLS{Insecure: true}, "elsewhere.example.com:8883", "elsewhere.example.com", true},
	} {
		var b brokerTLS
		c, err := b.config(1, tc.spec, tc.address)
		if err != nil {
			t.Fatal(i, err)
		}
		cs, _, serverErr, clientErr := shake(t, broker.TLSConfig(), c)
		if good := serverErr == nil && clientErr == nil; good != tc.good || good && cs.ServerName != tc.sni {
			t.Errorf("%d: asked for %q; %v, %v", i, cs.ServerName, serverErr, clientErr)
		}
	}
}

// TestBrokerTLSIsKept holds when configurations stay and when files are read again.
func TestBrokerTLSIsKept(t *testing.T) {
	ca, other := newAuthority(t, "brokers"), newAuthority(t, "others")
	path := ca.write("ca.pem", "CERTIFICATE", ca.pair.Certificate[0])
	var b brokerTLS
	spec := fsm.UpstreamTLS{CA: "file:" + path}
	config := func(spec fsm.UpstreamTLS, address string) *tls.Config {
		t.Helper()
		c, err := b.config(7, spec, address)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	first := config(spec, "a:1")
	if config(spec, "a:2") != first || config(spec, "b:1") == first || config(spec, "b:1").ServerName != "b" {
		t.Error("configurations are not kept by host")
	}
	if c, err := b.config(8, spec, "a:1"); err != nil || c == first {
		t.Error("two clusters share one")
	}
	other.dir = ca.dir
	other.write("ca.pem", "CERTIFICATE", other.pair.Certificate[0])
	if config(spec, "a:1") != first {
		t.Error("the file was read without a reason")
	}
	if err := b.reload(); err != nil {
		t.Fatal(err)
	}
	second := config(spec, "a:1")
	if !second.RootCAs.Equal(other.roots()) {
		t.Error("the file was not read again")
	}
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if err := b.reload(); !errors.Is(err, os.ErrNotExist) || !strings.Contains(err.Error(), path) || !strings.Contains(err.Error(), "cluster 7") {
		t.Errorf("a file that is gone: %v", err)
	}
	if config(spec, "a:1") != second {
		t.Error("a reload that failed changed something")
	}
	named := fsm.UpstreamTLS{CA: spec.CA, ServerName: "c"}
	if _, err := b.config(7, named, "a:1"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("another spec: %v", err)
	}
	ca.write("ca.pem", "CERTIFICATE", ca.pair.Certificate[0])
	if _, err := b.config(7, named, "a:1"); err == nil {
		t.Error("files are read for each connection while they are bad")
	}
	b.mu.Lock()
	b.clusters[7].read = time.Now().Add(-caRetry)
	b.mu.Unlock()
	if c := config(named, "a:1"); c.ServerName != "c" {
		t.Errorf("asks for %q", c.ServerName)
	}
	b.keep(func(id fsm.ClusterID) bool { return id == 8 })
	if len(b.clusters) != 1 {
		t.Errorf("%d clusters are kept", len(b.clusters))
	}
}

func TestBrokerTLSReferences(t *testing.T) {
	dir := t.TempDir()
	long := filepath.Join(dir, "long")
	if err := os.WriteFile(long, make([]byte, maxCABytes+1), 0o600); err != nil {
		t.Fatal(err)
	}
	secret := filepath.Join(dir, "secret")
	if err := os.WriteFile(secret, []byte("key:hunter2"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("TURNOUT_TEST_SECRET", "hunter2")
	for _, ref := range []string{
		"file:/nonexistent", "file:/dev/zero", "file:" + dir, "file:" + long, "file:" + secret,
		"env:TURNOUT_TEST_UNSET", "env:TURNOUT_TEST_SECRET", "/etc/ca.pem",
	} {
		_, _, err := upstreamTLS(fsm.UpstreamTLS{CA: ref})
		if err == nil || !strings.Contains(err.Error(), ref) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", ref, err)
		}
	}
	var b brokerTLS
	if _, err := b.config(1, fsm.UpstreamTLS{}, "no port"); err == nil {
		t.Error("an address without a port was taken")
	}
}
