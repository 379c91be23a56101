package driver

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"strings"
	"sync"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/dial"
)

// CACache keeps the last good CAs and client certificates, so that a damaged file stops neither discovery nor commands.
// The zero value is ready, and any goroutine may use it.
type CACache struct {
	mu       sync.Mutex
	lastGood map[string]*x509.CertPool
	pairs    map[[2]string]*tls.Certificate // by the references of certificate and key
}

// TLSConfig is dial.TLSConfig with the last good CAs and client certificate.
func (c *CACache) TLSConfig(spec fsm.UpstreamTLS, address string) (*tls.Config, error) {
	roots, err := c.Read(spec.CA)
	if err != nil {
		return nil, err
	}
	pair, err := c.reloadKeyPair([2]string{spec.Cert, spec.Key})
	if pair == nil && err != nil {
		return nil, err
	}
	config, err := dial.TLSConfig(&fsm.UpstreamTLS{ServerName: spec.ServerName, Insecure: spec.Insecure}, address)
	if err != nil {
		return nil, err
	}
	config.RootCAs = roots
	dial.PresentCertificate(config, pair)
	return config, nil
}

// reloadKeyPair returns the last good pair, if any, even with an error. The files do not match while they are replaced.
func (c *CACache) reloadKeyPair(refs [2]string) (*tls.Certificate, error) {
	pair, err := dial.ReadKeyPair(refs[0], refs[1])
	c.mu.Lock()
	defer c.mu.Unlock()
	if pair == nil {
		return c.pairs[refs], err
	}
	if c.pairs == nil {
		c.pairs = map[[2]string]*tls.Certificate{}
	}
	c.pairs[refs] = pair
	return pair, nil
}

// Read is [ReadCA], but fails only if the reference has never been usable.
func (c *CACache) Read(ref string) (*x509.CertPool, error) {
	roots, err := c.reloadReference(ref)
	if roots != nil {
		return roots, nil
	}
	return nil, err
}

// reloadReference returns the last good CAs, if any, even with an error.
func (c *CACache) reloadReference(ref string) (*x509.CertPool, error) {
	roots, err := ReadCA(ref)
	c.mu.Lock()
	defer c.mu.Unlock()
	if roots == nil {
		return c.lastGood[ref], err
	}
	if c.lastGood == nil {
		c.lastGood = map[string]*x509.CertPool{}
	}
	c.lastGood[ref] = roots
	return roots, nil
}

// Files returns a filewatch.Source for the CA files of all clusters. It fills the cache before the first use, reports
// files whose old content is in use, and forgets references that no cluster has.
func (c *CACache) Files(tables *fsm.Tables) func(each func(what string, reload func() error, paths ...string)) {
	return func(each func(string, func() error, ...string)) {
		used := map[string]fsm.ClusterName{}
		usedPairs := map[[2]string]bool{}
		for _, cluster := range tables.Topology().Clusters {
			used[cluster.Spec.ManagementCA] = cluster.Name
			used[cluster.Spec.Channel.CA] = cluster.Name
			if t := cluster.Spec.TLS; t != nil {
				used[t.CA], usedPairs[[2]string{t.Cert, t.Key}] = cluster.Name, true
			}
		}
		for ref, cluster := range used {
			if path, ok := strings.CutPrefix(ref, "file:"); ok {
				each(fmt.Sprintf("CAs for discovery and commands of cluster %q", cluster), func() error {
					if roots, err := c.reloadReference(ref); roots != nil {
						return err
					}
					return nil // never usable: each use reports that
				}, path)
			}
		}
		for refs := range usedPairs {
			_, _ = c.reloadKeyPair(refs) // the device listeners report a damaged one
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		maps.DeleteFunc(c.pairs, func(refs [2]string, _ *tls.Certificate) bool { return !usedPairs[refs] })
		maps.DeleteFunc(c.lastGood, func(ref string, _ *x509.CertPool) bool { return used[ref] == "" })
	}
}
