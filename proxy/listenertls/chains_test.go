package listenertls

import (
	"crypto"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (a *authority) issueAuthority(name string) *authority {
	return &authority{t: a.t, pair: a.issue(&x509.Certificate{
		Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
	})}
}

// reissue returns another certificate for the name and key of an authority.
func (a *authority) reissue(ca *authority, notAfter time.Time) *authority {
	a.next++
	c := *ca.pair.Leaf
	c.SerialNumber, c.NotAfter = big.NewInt(a.next), notAfter
	der := must(x509.CreateCertificate(rand.Reader, &c, a.pair.Leaf, c.PublicKey, a.pair.PrivateKey))
	return &authority{pair: tls.Certificate{Leaf: must(x509.ParseCertificate(der))}}
}

// listV1 returns a revocation list without version and extensions, DER.
func (a *authority) listV1(revoked ...tls.Certificate) []byte {
	var list struct {
		Fields    []asn1.RawValue
		Algorithm asn1.RawValue
		Signature asn1.BitString
	}
	must(asn1.Unmarshal(a.list(time.Now().Add(time.Hour), nil, revoked...), &list))
	list.Fields = list.Fields[1 : len(list.Fields)-1]
	sum := sha256.Sum256(must(asn1.Marshal(list.Fields)))
	signature := must(a.pair.PrivateKey.(crypto.Signer).Sign(rand.Reader, sum[:], crypto.SHA256))
	list.Signature = asn1.BitString{Bytes: signature, BitLength: 8 * len(signature)}
	return must(asn1.Marshal(list))
}

func (a *authority) revoke(certs ...tls.Certificate) string {
	return pemList(a.list(time.Now().Add(time.Hour), nil, certs...))
}

func bundleOf(authorities ...*authority) (text string) {
	for _, a := range authorities {
		text += string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: a.pair.Leaf.Raw}))
	}
	return text
}

func writeTemp(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "file.pem")
	must(0, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func loadServer(t *testing.T, trusted, lists string) *Server {
	cert, key := newAuthority(t, "servers").server(time.Time{})
	return must(Load(Config{
		CertFile: cert, KeyFile: key, ClientCAFile: writeTemp(t, trusted), ClientCRLFiles: []string{writeTemp(t, lists)},
	}))
}

func clientConfig(device tls.Certificate, version uint16) *tls.Config {
	return &tls.Config{
		InsecureSkipVerify: true, ServerName: "gateway", MaxVersion: version, ClientSessionCache: tls.NewLRUClientSessionCache(1),
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &device, nil },
	}
}

func isRefused(t *testing.T, s *Server, client *tls.Config) bool {
	t.Helper()
	_, _, err, _ := shake(t, s.TLSConfig(), client)
	if err != nil && !errors.As(err, new(*RevokedError)) {
		t.Fatal(err)
	}
	return err != nil
}

type chainCase struct {
	name, trusted, lists string
	sent                 []*authority // behind the device's certificate
	refused              bool
}

// chainCases returns a device below root, region and factory, and listeners' files with their verdict on it.
func chainCases(t *testing.T) (tls.Certificate, []chainCase) {
	root := signingLists(t, "root")
	region := root.issueAuthority("region")
	factory, twin := region.issueAuthority("factory"), region.issueAuthority("factory")
	device := factory.client("meter", time.Time{})
	renewed, expired := root.reissue(region, time.Now().Add(time.Hour)), root.reissue(region, time.Now().Add(-time.Hour))
	all, sent := bundleOf(root, region, factory), []*authority{factory, region}
	above, below := root.revoke()+region.revoke(), region.revoke()+factory.revoke()
	noRegion := root.revoke(region.pair) + below
	negative := tls.Certificate{Leaf: &x509.Certificate{SerialNumber: new(big.Int).Neg(device.Leaf.SerialNumber)}}
	return device, []chainCase{
		{"nobody", all, above + factory.revoke(), nil, false},
		{"device", all, above + factory.revoke(device), nil, true},
		{"factory", all, root.revoke() + region.revoke(factory.pair) + factory.revoke(), nil, true},
		{"region", all, noRegion, nil, true},
		{"region, chain sent", all, noRegion, sent, true},
		{"root", all, root.revoke(root.pair) + below, nil, true},
		{"region, only the root trusted", bundleOf(root), root.revoke(region.pair), sent, true},
		{"region, known only to the device", bundleOf(root, factory), root.revoke(region.pair), sent, true},
		{"region renewed at the gateway", bundleOf(root, renewed, factory), noRegion, sent, false},
		{"region renewed at the device", all, noRegion, []*authority{factory, renewed}, true},
		{"region with an expired certificate too", bundleOf(expired) + all, noRegion, nil, true},
		{"same name and serial", all + bundleOf(twin), above + factory.revoke() + twin.revoke(device), nil, false},
		{"list of the next key only", all + bundleOf(twin), above + twin.revoke(device), nil, true},
		{"negative serial", all, above + factory.revoke(negative), nil, false},
		{"version 1", all, above + pemList(factory.listV1(device)), nil, true},
		{"version 1, empty", all, above + pemList(factory.listV1()), nil, false},
		{"list among the authorities", all + factory.revoke(device), above, nil, true},
	}
}

func TestRevocationAlongTheChain(t *testing.T) {
	leaf, cases := chainCases(t)
	for _, c := range cases {
		device := leaf
		for _, ca := range c.sent {
			device.Certificate = append(device.Certificate, ca.pair.Leaf.Raw)
		}
		if got := isRefused(t, loadServer(t, c.trusted, c.lists), clientConfig(device, 0)); got != c.refused {
			t.Errorf("%s: refused %v", c.name, got)
		}
	}
}

// Wherever a file with two lists is cut, the reload fails and the revoked device stays out.
func TestListsCutShort(t *testing.T) {
	first, second := signingLists(t, "first"), signingLists(t, "second")
	device := second.client("meter", time.Time{})
	for _, text := range []string{
		strings.TrimSpace(first.revoke() + second.revoke(device)), string(first.listV1()) + string(second.listV1(device)),
	} {
		s := loadServer(t, bundleOf(first, second), text)
		for n := len(text) - 1; n >= 0; n-- {
			must(0, os.Truncate(s.cfg.ClientCRLFiles[0], int64(n)))
			if s.Reload() == nil {
				t.Fatalf("%d of %d bytes were accepted", n, len(text))
			}
		}
		if !isRefused(t, s, clientConfig(device, 0)) {
			t.Error("the revoked device connects")
		}
	}
}

func TestRevokedDeviceCannotResume(t *testing.T) {
	ca := signingLists(t, "devices")
	device := ca.client("meter", time.Time{})
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		s, client := loadServer(t, bundleOf(ca), ca.revoke()), clientConfig(device, version)
		before := isRefused(t, s, client)
		must(0, os.WriteFile(s.cfg.ClientCRLFiles[0], []byte(ca.revoke(device)), 0o600))
		must(0, s.Reload())
		if after := isRefused(t, s, client); before || !after {
			t.Errorf("%s: refused %v before the revocation, %v after", tls.VersionName(version), before, after)
		}
	}
}
