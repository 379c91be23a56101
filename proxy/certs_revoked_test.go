package proxy

import (
	"crypto"
	crand "crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// list returns a revocation list of the authority, DER.
func (a *authority) list(next time.Time, extensions []pkix.Extension, revoked ...tls.Certificate) []byte {
	a.t.Helper()
	tmpl := &x509.RevocationList{Number: big.NewInt(time.Now().UnixNano()), ThisUpdate: time.Now().Add(-2 * time.Hour), NextUpdate: next, ExtraExtensions: extensions}
	for _, c := range revoked {
		tmpl.RevokedCertificateEntries = append(tmpl.RevokedCertificateEntries, x509.RevocationListEntry{SerialNumber: c.Leaf.SerialNumber, RevocationTime: time.Now()})
	}
	der, err := x509.CreateRevocationList(crand.Reader, tmpl, a.pair.Leaf, a.pair.PrivateKey.(crypto.Signer))
	if err != nil {
		a.t.Fatal(err)
	}
	return der
}

// signingLists returns an authority that may sign revocation lists.
func signingLists(t *testing.T, name string) *authority {
	a := &authority{t: t, dir: t.TempDir()}
	a.pair = a.issue(&x509.Certificate{Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign})
	return a
}

// TestRevokedIsCounted: a revoked device has a result of its own, and the log names it.
func TestRevokedIsCounted(t *testing.T) {
	t.Parallel()
	ca := signingLists(t, "devices")
	stolen := ca.client("stolen", time.Time{})
	crl := filepath.Join(t.TempDir(), "devices.crl")
	if err := os.WriteFile(crl, ca.list(time.Now().Add(time.Hour), nil, stolen), 0o600); err != nil {
		t.Fatal(err)
	}
	caFile := ca.write("ca.pem", "CERTIFICATE", ca.pair.Certificate[0])
	p := newTestListeners(t, func(l *ListenerConfig) {
		if l.TLS != nil {
			l.TLS.ClientCAFile, l.TLS.ClientCRLFiles = caFile, []string{crl}
		}
	})
	d, err := p.come("tls", entry{tls: &tls.Config{RootCAs: p.ca.roots(), ServerName: "mqtt.example.com", Certificates: []tls.Certificate{stolen}}})
	if err == nil { // TLS 1.3: the answer to the certificate comes with the first read
		if _, err = d.Read(make([]byte, 1)); err == nil {
			t.Error("was let in")
		}
	}
	eventually(t, "its result", func() bool { return p.results("tls_revoked") == 1 })
	if p.results("tls_handshake") != 0 {
		t.Error("it is also counted as a failed handshake")
	}
}
