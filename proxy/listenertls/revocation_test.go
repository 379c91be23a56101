package listenertls

import (
	"crypto"
	crand "crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"strings"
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

func pemList(der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: der}))
}

// TestRevokedDevices follows a listener whose lists are replaced, and shows at each step who is let in.
func TestRevokedDevices(t *testing.T) {
	t.Parallel()
	ca, other := signingLists(t, "devices"), signingLists(t, "others")
	good, stolen, theirs := ca.client("good", time.Time{}), ca.client("stolen", time.Time{}), other.client("theirs", time.Time{})
	server := newAuthority(t, "servers")
	cert, key := server.server(time.Time{})
	both := filepath.Join(t.TempDir(), "ca.pem")
	crl := filepath.Join(t.TempDir(), "devices.crl")
	write := func(path, text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var pool string
	for _, a := range []*authority{ca, other} {
		pool += string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.pair.Certificate[0]}))
	}
	write(both, pool)
	spec := Config{CertFile: cert, KeyFile: key, ClientCAFile: both, ClientCRLFiles: []string{crl}}
	if _, err := Load(spec); err == nil || !strings.Contains(err.Error(), crl) {
		t.Errorf("without the list the listener begins: %v", err)
	}
	soon, past := time.Now().Add(time.Hour), time.Now().Add(-time.Hour)
	write(crl, pemList(ca.list(soon, nil)))
	d, err := Load(spec)
	if err != nil {
		t.Fatal(err)
	}
	delta := []pkix.Extension{{Id: deltaList, Critical: true, Value: []byte{2, 1, 1}}}
	for _, step := range []struct {
		name, text string
		err        string
		refused    string // names of those who are
	}{
		{"nobody", pemList(ca.list(soon, nil)), "", ""},
		{"PEM", pemList(ca.list(soon, nil, stolen)), "", "stolen"},
		{"broken", "-----BEGIN X509 CRL-----\nAAAA\n-----END X509 CRL-----\n", "no revocation list in PEM or DER", "stolen"},
		{"a certificate", pool, "holds no revocation list", "stolen"},
		{"empty", "", "no revocation list in PEM or DER", "stolen"},
		{"of nobody who is known", pemList(signingLists(t, "devices").list(soon, nil)), "no authority of client_ca_file signed", "stolen"},
		{"delta", pemList(ca.list(soon, delta, good)), "delta list", "stolen"},
		{"DER", string(ca.list(soon, nil, good)), "", "good"},
		{"two lists in a file, one overdue", pemList(ca.list(past, nil, stolen)) + pemList(other.list(soon, nil, theirs)), "", "stolen theirs"},
		{"two lists of an editor that writes a byte order mark", "\ufeff" + pemList(ca.list(soon, nil, stolen)) + pemList(other.list(soon, nil, theirs)), "", "stolen theirs"},
		{"one list is gone", other.revoke(), "is gone", "stolen theirs"},
		{"version 1 of an unknown key", pemList(signingLists(t, "devices").listV1()), "no authority", "stolen theirs"},
		{"the same serial number of the other authority", ca.revoke() + pemList(other.list(soon, nil, stolen)), "", ""},
	} {
		write(crl, step.text)
		if err := d.Reload(); (err == nil) != (step.err == "") || err != nil && (!strings.Contains(err.Error(), step.err) || !strings.Contains(err.Error(), crl)) {
			t.Errorf("%s: read with %v", step.name, err)
		}
		for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
			sessions := tls.NewLRUClientSessionCache(1) // a ticket of an earlier handshake would let a device in without its certificate
			for _, device := range []tls.Certificate{good, stolen, theirs, good} {
				name := device.Leaf.Subject.CommonName
				c := &tls.Config{RootCAs: server.roots(), ServerName: "mqtt.example.com", MaxVersion: version, Certificates: []tls.Certificate{device}, ClientSessionCache: sessions}
				_, _, err, _ := shake(t, d.TLSConfig(), c)
				if refused := strings.Contains(step.refused, name); refused != (err != nil) {
					t.Errorf("%s, %s: %s: %v", step.name, tls.VersionName(version), name, err)
				}
			}
		}
	}
}
