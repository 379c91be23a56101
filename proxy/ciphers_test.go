package proxy

import (
	crand "crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"net"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// TestOldAndSmallDevices connects a device that knows only RSA key exchange, which Go has off by default, and has room for small records.
func TestOldAndSmallDevices(t *testing.T) {
	cert, key := rsaCertificate(t)
	b := newBroker(t, "w1")
	w := tables.New(t, fsm.Policy{Kind: fsm.PolicyCluster, Cluster: "west"})
	w.AddCluster("west", 1, b.change())
	cfg := testConfig()
	cfg.Listeners = []ListenerConfig{
		{Name: "mqtts", Address: "127.0.0.1:0", TLS: &TLSConfig{CertFile: cert, KeyFile: key}},
		{Name: "old", Address: "127.0.0.1:0", TLS: &TLSConfig{CertFile: cert, KeyFile: key, CipherSuites: []string{"AES128-SHA"}, MaxRecordSize: 512}},
	}
	cfg.Listeners[1].TLS.HandOver = usesMovableTLS(t)
	g := newTestGateway(t, w, cfg)
	old := func(listener string) *tls.Conn {
		return tls.Client(g.dialTo(listener), &tls.Config{
			InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{tls.TLS_RSA_WITH_AES_128_CBC_SHA},
		})
	}
	if err := old("mqtts").Handshake(); err == nil {
		t.Error("RSA key exchange without its name in the configuration")
	}
	var c net.Conn = old("old")
	if _, err := c.Write(packet3("d")); err != nil {
		t.Fatal(err)
	}
	expect(t, c, accept3)
}

// rsaCertificate writes a certificate that signs itself, and its key.
func rsaCertificate(t *testing.T) (certFile, keyFile string) {
	t.Helper()
	priv, err := rsa.GenerateKey(crand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	tmpl := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(crand.Reader, tmpl, tmpl, &priv.PublicKey, priv)
	if err != nil {
		t.Fatal(err)
	}
	a := &authority{t: t, dir: t.TempDir()}
	return a.write("rsa.pem", "CERTIFICATE", der), a.write("rsa.key", "RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(priv))
}
