//go:build integration

package console

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/turnout-mqtt/turnout/node"
	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/fleet"
)

// TestHTTPS uses the console of gateways with certificates of an own authority, which the browser trusts. A browser that does not know it shows no console.
func TestHTTPS(t *testing.T) {
	t.Parallel()
	authority, err := harness.NewAuthority(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := authority.Issue("gateways")
	if err != nil {
		t.Fatal(err)
	}
	ca, err := os.ReadFile(authority.CAFile())
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := os.ReadFile(certificate.CertFile)
	if err != nil {
		t.Fatal(err)
	}
	chain := filepath.Join(t.TempDir(), "chain.pem")
	if err := os.WriteFile(chain, slices.Concat(leaf, ca), 0o600); err != nil {
		t.Fatal(err)
	}
	s := startStand(t, fleet.Options{TLS: &tls.Config{RootCAs: authority.Pool()}, Configure: func(_ int, c *node.Config) {
		c.API.TLS.CertFile, c.API.TLS.KeyFile = chain, certificate.KeyFile
	}})
	s.addCluster("west")
	gateways := s.fleet.Gateways()

	stranger := newBrowser(t, s.ctx, gateways[0].URL(), desktop)
	if err := chromedp.Do(stranger.ctx, chromedp.Navigate(gateways[0].URL()+"/console")); err == nil {
		t.Error("a browser that does not know the authority opens the console")
	}
	for _, w := range windows {
		t.Run(w.name, func(t *testing.T) {
			b := newBrowser(t, s.ctx, gateways[0].URL(), w, trusts(t, ca))
			b.open("")
			b.sees("gw-1, gw-2, gw-3", "Install a new certificate") // those of tests expire soon
			b.open("/devices/" + w.name)
			b.sees("Assign")
			s.assign(w.name, "west")
			b.sees("An operator assigned it to the cluster") // the events arrive
			b.open("/gateways")
			b.sees("admin API")
			b.harmless()
		})
	}
}

// trusts has Chromium accept the certificates of an authority.
func trusts(t *testing.T, ca []byte) chromedp.ExecAllocatorOption {
	t.Helper()
	block, _ := pem.Decode(ca)
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(cert.RawSubjectPublicKeyInfo)
	return chromedp.Flag("ignore-certificate-errors-spki-list", base64.StdEncoding.EncodeToString(sum[:]))
}
