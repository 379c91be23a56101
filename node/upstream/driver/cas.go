package driver

import (
	"crypto/x509"
	"fmt"
	"maps"
	"strings"
	"sync"

	"github.com/turnout-mqtt/turnout/fsm"
)

// CACache keeps the last good CAs of each reference, so that a damaged file stops neither discovery nor commands.
// The zero value is ready, and any goroutine may use it.
type CACache struct {
	mu       sync.Mutex
	lastGood map[string]*x509.CertPool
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
		for _, cluster := range tables.Topology().Clusters {
			used[cluster.Spec.ManagementCA] = cluster.Name
			if t := cluster.Spec.TLS; t != nil {
				used[t.CA] = cluster.Name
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
		c.mu.Lock()
		defer c.mu.Unlock()
		maps.DeleteFunc(c.lastGood, func(ref string, _ *x509.CertPool) bool { return used[ref] == "" })
	}
}
