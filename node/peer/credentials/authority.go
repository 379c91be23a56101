package credentials

import (
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"path/filepath"
	"time"
)

// Authority signs certificates for keys that stay with their owners.
type Authority struct{ *issuer }

// OpenAuthority reads ca.crt and ca.key in a directory. It creates them if both are missing, and gossip.keys likewise.
func OpenAuthority(dir string, now time.Time) (*Authority, error) {
	ca, _, err := openAuthority(filepath.Join(dir, fileAuthority), filepath.Join(dir, fileAuthorityKey), now)
	if err != nil {
		return nil, err
	}
	if _, err := makeGossipKeys(filepath.Join(dir, fileGossipKeys)); err != nil {
		return nil, err
	}
	return &Authority{ca}, nil
}

// Certificate returns the authority's own certificate.
func (a *Authority) Certificate() *x509.Certificate { return a.cert }

// Sign returns a certificate (DER) for client and server authentication. It ends no later than the authority.
func (ca *issuer) Sign(subject pkix.Name, names []string, key crypto.PublicKey, now, end time.Time) ([]byte, error) {
	if end.After(ca.cert.NotAfter) {
		end = ca.cert.NotAfter
	}
	template := &x509.Certificate{ // CreateCertificate chooses a random serial number
		Subject: subject, DNSNames: names,
		NotBefore: now.Add(-backdated), NotAfter: end,
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, ca.cert, key, ca.key)
	if err != nil {
		return nil, fmt.Errorf("sign certificate: %w", err)
	}
	return der, nil
}

// DNSNames returns the DNS names in the certificate of the gateway with that label.
func DNSNames(label string) []string { return []string{RoleName, label + "." + RoleName} }

// HostLabel returns a gateway's label for a host name: "gw-1" for "GW_1.example.com".
func HostLabel(host string) string { return suggestLabel(host) }
