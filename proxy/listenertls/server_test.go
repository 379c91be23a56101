package listenertls

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	crand "crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/proxyheader"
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

func TestDeviceTLSClientCertificates(t *testing.T) {
	ca, other := newAuthority(t, "devices"), newAuthority(t, "devices")
	cert, key := ca.server(time.Time{})
	caFile := ca.write("ca.pem", "CERTIFICATE", ca.pair.Certificate[0])
	now := time.Now()
	good, expired, unknown := ca.client("device 1", time.Time{}), ca.client("device 1", now.Add(-time.Hour)), other.client("device 1", time.Time{})
	odd := ca.client("device\x001", time.Time{})
	for _, tc := range []struct {
		auth  string
		sent  *tls.Certificate
		taken bool
		name  string
	}{
		{clientAuthRequire, &good, true, "device 1"},
		{clientAuthRequire, &odd, true, ""},
		{clientAuthRequire, &expired, false, ""},
		{clientAuthRequire, &unknown, false, ""},
		{clientAuthRequire, nil, false, ""},
		{"", &good, true, "device 1"},
		{"", nil, false, ""},
		{clientAuthOptional, &good, true, "device 1"},
		{clientAuthOptional, &expired, false, ""},
		{clientAuthOptional, &unknown, false, ""},
		{clientAuthOptional, nil, true, ""},
		{clientAuthOff, &unknown, true, ""},
		{clientAuthOff, nil, true, ""},
	} {
		d, err := Load(Config{CertFile: cert, KeyFile: key, ClientCAFile: caFile, ClientAuth: tc.auth})
		if err != nil {
			t.Fatal(err)
		}
		for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
			client := &tls.Config{RootCAs: ca.roots(), ServerName: "mqtt.example.com", MaxVersion: version}
			if tc.sent != nil {
				// Sent whatever authorities the server names.
				client.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return tc.sent, nil }
			}
			cs, _, serverErr, clientErr := shake(t, d.TLSConfig(), client)
			if taken := serverErr == nil && clientErr == nil; taken != tc.taken {
				t.Errorf("%q, certificate %v: %v, %v", tc.auth, tc.sent != nil, serverErr, clientErr)
				continue
			}
			want := proxyheader.TLSInfo{Version: strings.Replace(tls.VersionName(version), " ", "v", 1), ServerName: "mqtt.example.com", CommonName: tc.name, UnusableName: tc.sent == &odd}
			if got := proxyheader.TLSInfoOf(&cs); tc.taken && got != want {
				t.Errorf("%q: %+v, want %+v", tc.auth, got, want)
			}
		}
	}
}

func TestDeviceTLSVersions(t *testing.T) {
	ca := newAuthority(t, "ca")
	cert, key := ca.server(time.Time{})
	for _, tc := range []struct {
		least string
		offer uint16
		taken bool
	}{
		{"", tls.VersionTLS10, false},
		{"", tls.VersionTLS11, false},
		{"", tls.VersionTLS12, true},
		{"1.2", tls.VersionTLS11, false},
		{"1.2", tls.VersionTLS13, true},
		{"1.3", tls.VersionTLS12, false},
		{"1.3", tls.VersionTLS13, true},
	} {
		d, err := Load(Config{CertFile: cert, KeyFile: key, MinVersion: tc.least})
		if err != nil {
			t.Fatal(err)
		}
		client := &tls.Config{InsecureSkipVerify: true, MinVersion: tls.VersionTLS10, MaxVersion: tc.offer} // without SNI
		cs, _, serverErr, clientErr := shake(t, d.TLSConfig(), client)
		if taken := serverErr == nil && clientErr == nil; taken != tc.taken {
			t.Errorf("at least %q, %s: %v, %v", tc.least, tls.VersionName(tc.offer), serverErr, clientErr)
		}
		if f := proxyheader.TLSInfoOf(&cs); f.ServerName != "" || f.CommonName != "" {
			t.Errorf("%+v", f)
		}
	}
}

// TestDeviceTLSCosts holds what keeps handshakes and idle sessions cheap.
func TestDeviceTLSCosts(t *testing.T) {
	ca := newAuthority(t, "ca")
	cert, key := ca.server(time.Time{})
	d, err := Load(Config{CertFile: cert, KeyFile: key})
	if err != nil {
		t.Fatal(err)
	}
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		client := &tls.Config{RootCAs: ca.roots(), ServerName: "mqtt.example.com", MaxVersion: version, ClientSessionCache: tls.NewLRUClientSessionCache(1)}
		for range 2 {
			_, cs, serverErr, clientErr := shake(t, d.TLSConfig(), client)
			if serverErr != nil || clientErr != nil || cs.DidResume || cs.CurveID != tls.X25519 {
				t.Errorf("%s: resumed %v, %v; %v, %v", tls.VersionName(version), cs.DidResume, cs.CurveID, serverErr, clientErr)
			}
		}
	}
	for curve, taken := range map[tls.CurveID]bool{tls.CurveP256: true, tls.CurveP521: false, tls.X25519MLKEM768: false} {
		client := &tls.Config{InsecureSkipVerify: true, CurvePreferences: []tls.CurveID{curve}}
		if _, _, err, _ := shake(t, d.TLSConfig(), client); (err == nil) != taken {
			t.Errorf("%v: %v", curve, err)
		}
	}
}

// TestDeviceTLSReload exchanges the files while handshakes are going on: none fails, and those that begin later get the new.
func TestDeviceTLSReload(t *testing.T) {
	ca := newAuthority(t, "ca")
	cert, key := ca.server(time.Time{})
	d, err := Load(Config{CertFile: cert, KeyFile: key})
	if err != nil {
		t.Fatal(err)
	}
	stable := d.TLSConfig()
	client := &tls.Config{RootCAs: ca.roots(), ServerName: "mqtt.example.com"}
	var stop atomic.Bool
	var shakes atomic.Int64
	var going sync.WaitGroup
	for range 2 {
		going.Go(func() {
			for !stop.Load() {
				if _, _, serverErr, clientErr := shake(t, stable, client); serverErr != nil || clientErr != nil {
					t.Errorf("while reloading: %v, %v", serverErr, clientErr)
				}
				shakes.Add(1)
			}
		})
	}
	for i := range 20 {
		notAfter := time.Now().Add(time.Duration(i+2) * time.Hour).Truncate(time.Second)
		ca.server(notAfter)
		if err := d.Reload(); err != nil {
			t.Fatal(err)
		}
		_, cs, _, err := shake(t, stable, client)
		if err != nil || cs.PeerCertificates[0].SerialNumber.Int64() != ca.next || !d.Chain()[0].NotAfter.Equal(notAfter) {
			t.Errorf("round %d: %v, served %v of %d, until %v", i, err, cs.PeerCertificates[0].SerialNumber, ca.next, d.Chain()[0].NotAfter)
		}
	}
	stop.Store(true)
	going.Wait()
	if d.TLSConfig() != stable || shakes.Load() == 0 {
		t.Errorf("another config, or no handshake: %d", shakes.Load())
	}
}

// TestDeviceTLSFiles breaks one file after the other: the error names it, and what was there before is still served.
func TestDeviceTLSFiles(t *testing.T) {
	ca := newAuthority(t, "ca")
	cert, key := ca.server(time.Time{})
	caFile := ca.write("ca.pem", "CERTIFICATE", ca.pair.Certificate[0])
	spec := Config{CertFile: cert, KeyFile: key, ClientCAFile: caFile, ClientAuth: clientAuthOptional}
	d, err := Load(spec)
	if err != nil {
		t.Fatal(err)
	}
	until := d.Chain()[0].NotAfter
	otherKey := newAuthority(t, "other")
	_, foreign := otherKey.server(time.Time{})
	foreignKey, err := os.ReadFile(foreign)
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range []struct {
		path, field string
	}{{cert, "cert_file"}, {key, "key_file"}, {caFile, "client_ca_file"}} {
		kept, err := os.ReadFile(file.path)
		if err != nil {
			t.Fatal(err)
		}
		for how, content := range map[string][]byte{"missing": nil, "empty": {}, "another": foreignKey} {
			if err := os.Remove(file.path); err != nil {
				t.Fatal(err)
			}
			if content != nil {
				if err := os.WriteFile(file.path, content, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			for _, err := range []error{d.Reload(), func() error { _, err := Load(spec); return err }()} {
				if err == nil || !strings.Contains(err.Error(), file.path) || !strings.Contains(err.Error(), file.field) {
					t.Errorf("%s, %s: %v", file.field, how, err)
				}
			}
			if err := os.WriteFile(file.path, kept, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if _, _, serverErr, err := shake(t, d.TLSConfig(), &tls.Config{RootCAs: ca.roots(), ServerName: "mqtt.example.com"}); err != nil || serverErr != nil || d.Chain()[0].NotAfter != until {
			t.Errorf("after a bad %s: %v, %v", file.field, serverErr, err)
		}
	}
	for want, s := range map[string]Config{
		"cert_file and key_file": {CertFile: cert},
		"client_ca_file":         {CertFile: cert, KeyFile: key, ClientAuth: clientAuthOptional},
		"tls.client_auth":        {CertFile: cert, KeyFile: key, ClientCAFile: caFile, ClientAuth: "yes"},
		"tls.min_version":        {CertFile: cert, KeyFile: key, MinVersion: "1.1"},
		"tls.cipher_suites":      {CertFile: cert, KeyFile: key, CipherSuites: []string{"none"}},
		"switches off":           {CertFile: cert, KeyFile: key, MinVersion: "1.3", CipherSuites: []string{"AES128-SHA"}},
		"tls.max_record_size":    {CertFile: cert, KeyFile: key, MaxRecordSize: 511},
	} {
		if _, err := Load(s); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v", s, err)
		}
	}
}

func TestCipherSuiteNames(t *testing.T) {
	for name, want := range map[string]uint16{
		"AES128-SHA":                            tls.TLS_RSA_WITH_AES_128_CBC_SHA,
		"AES128-SHA256":                         tls.TLS_RSA_WITH_AES_128_CBC_SHA256,
		"AES256-GCM-SHA384":                     tls.TLS_RSA_WITH_AES_256_GCM_SHA384,
		"DES-CBC3-SHA":                          tls.TLS_RSA_WITH_3DES_EDE_CBC_SHA,
		"ECDHE-RSA-AES128-SHA":                  tls.TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA,
		"ECDHE-RSA-DES-CBC3-SHA":                tls.TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA,
		"ecdhe-ecdsa-aes128-sha256":             tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256,
		"ECDHE-RSA-CHACHA20-POLY1305":           tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
		"TLS_RSA_WITH_AES_128_CBC_SHA":          tls.TLS_RSA_WITH_AES_128_CBC_SHA,
		"TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256": tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
	} {
		if ids, err := parseCipherSuites([]string{name}); err != nil || len(ids) != 1 || ids[0] != want {
			t.Errorf("%s: %x, %v; want %x", name, ids, err, want)
		}
	}
	for name, hint := range map[string]string{
		"TLS_AES_128_GCM_SHA256": "always on",
		"DHE-RSA-AES128-SHA":     "choose from",
		"RC4-SHA":                "choose from",
		"":                       "AES128-SHA,",
	} {
		if _, err := parseCipherSuites([]string{"AES128-SHA", name}); err == nil || !strings.Contains(err.Error(), hint) {
			t.Errorf("%q: %v; want a hint with %q", name, err, hint)
		}
	}
}
