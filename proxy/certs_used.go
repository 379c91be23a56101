package proxy

import (
	"crypto/x509"
	"fmt"
	"strings"
	"time"
)

// CertificateUse is a certificate that this gateway uses.
type CertificateUse struct {
	Use  string // for people: what it is for
	File string // path, or env:NAME
	*x509.Certificate
}

// Certificates returns the certificates and authorities of the listeners, and the authorities for broker clusters, as they were last read.
func (g *Gateway) Certificates() (out []CertificateUse) {
	g.mu.Lock()
	for _, l := range g.listeners {
		if l.tls == nil {
			continue
		}
		for i, c := range l.tls.Chain() {
			use := "certificate of listener " + l.cfg.Name
			if i > 0 {
				use = "intermediate " + use
			}
			out = append(out, CertificateUse{use, l.cfg.TLS.CertFile, c})
		}
		for _, c := range l.tls.ClientCAs() {
			out = append(out, CertificateUse{"authority for devices at listener " + l.cfg.Name, l.cfg.TLS.ClientCAFile, c})
		}
	}
	g.mu.Unlock()
	topology := g.views.get().Topology
	for cluster, trust := range g.brokers.TLS.Trusted() {
		if c := topology.ClusterByID(cluster); c != nil {
			if trust.Certificate != nil {
				file := strings.TrimPrefix(trust.CertReference, "file:")
				out = append(out, CertificateUse{"client certificate for cluster " + string(c.Name), file, trust.Certificate})
			}
			for _, authority := range trust.Authorities {
				out = append(out, CertificateUse{"authority for the nodes of cluster " + string(c.Name), strings.TrimPrefix(trust.Reference, "file:"), authority})
			}
		}
	}
	return out
}

// OverdueLists says which revocation lists should have been replaced before now.
func (g *Gateway) OverdueLists(now time.Time) (out []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, l := range g.listeners {
		if l.tls == nil {
			continue
		}
		for _, list := range l.tls.CRLs() {
			if !list.NextUpdate.IsZero() && now.After(list.NextUpdate) {
				out = append(out, fmt.Sprintf("list of %q in %s for listener %s: a new one was due at %s", list.Issuer, list.File, l.cfg.Name, list.NextUpdate.UTC().Format(time.RFC3339)))
			}
		}
	}
	return out
}
