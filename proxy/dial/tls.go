package dial

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/cause"
	"github.com/turnout-mqtt/turnout/proxy/textfile"
)

const (
	// maxServerNames bounds the configurations of one cluster. It is far above the number of nodes.
	maxServerNames = 1024
	// caRetry is the pause after authorities could not be read.
	caRetry = 5 * time.Second
)

// TLSCache holds the TLS configurations for the nodes of broker clusters. Any goroutine may call the methods.
type TLSCache struct {
	mu       sync.Mutex // guards the map and what is in it; the files are read under it, once for each change
	clusters map[fsm.ClusterID]*clusterTLS
}

// clusterTLS is the TLS configuration of one cluster.
type clusterTLS struct {
	spec  fsm.UpstreamTLS
	base  *tls.Config            // nil: the authorities could not be read
	names map[string]*tls.Config // by server name
	err   error                  // of the last time they were read
	read  time.Time

	authorities []*x509.Certificate // that base trusts; none for the system's
}

// Config returns the configuration for a node at address, "host:port". It stays the same until the spec changes or the
// authorities are reloaded. The caller must not change it. Errors name the reference to the authorities.
func (b *TLSCache) Config(cluster fsm.ClusterID, spec fsm.UpstreamTLS, address string) (*tls.Config, error) {
	name, err := serverName(spec, address)
	if err != nil {
		return nil, err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	r := b.clusters[cluster]
	if r == nil || r.spec != spec || r.base == nil && time.Since(r.read) >= caRetry {
		r = &clusterTLS{spec: spec, read: time.Now()}
		if r.base, r.authorities, err = loadTLS(spec); err != nil {
			r.err = nameReference(spec, err)
		}
		if b.clusters == nil {
			b.clusters = map[fsm.ClusterID]*clusterTLS{}
		}
		b.clusters[cluster] = r
	}
	if r.base == nil {
		return nil, r.err
	}
	c := r.names[name]
	if c == nil {
		if r.names == nil || len(r.names) >= maxServerNames {
			r.names = map[string]*tls.Config{}
		}
		c = r.base.Clone()
		c.ServerName = name
		r.names[name] = c
	}
	return c, nil
}

// nameReference completes an error of loadTLS.
func nameReference(spec fsm.UpstreamTLS, err error) error {
	if errors.Is(err, cause.ErrClientCertificate) {
		return err
	}
	return fmt.Errorf("load ca %s: %w", spec.CA, err)
}

// Reload reads the CAs and the client certificate of one cluster again, if it still exists. After an error the old ones
// stay in use.
func (b *TLSCache) Reload(cluster fsm.ClusterID) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	r := b.clusters[cluster]
	if r == nil {
		return nil
	}
	base, authorities, err := loadTLS(r.spec)
	if err != nil {
		return fmt.Errorf("cluster %d: %w", cluster, nameReference(r.spec, err))
	}
	b.clusters[cluster] = &clusterTLS{spec: r.spec, base: base, authorities: authorities, read: time.Now()}
	return nil
}

// Retain forgets the clusters that do not exist any more.
func (b *TLSCache) Retain(exists func(fsm.ClusterID) bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.clusters, func(id fsm.ClusterID, _ *clusterTLS) bool { return !exists(id) })
}

// Trust is the CA reference of a cluster and the certificates last read from it. Both are empty for the system's CAs.
type Trust struct {
	Reference   string
	Authorities []*x509.Certificate

	// The same for the client certificate, if the cluster has one.
	CertReference, KeyReference string
	Certificate                 *x509.Certificate
}

// Trusted returns what the cache trusts for each cluster.
func (b *TLSCache) Trusted() map[fsm.ClusterID]Trust {
	b.mu.Lock()
	defer b.mu.Unlock()
	out := make(map[fsm.ClusterID]Trust, len(b.clusters))
	for cluster, r := range b.clusters {
		t := Trust{Reference: r.spec.CA, Authorities: r.authorities, CertReference: r.spec.Cert, KeyReference: r.spec.Key}
		if r.base != nil && len(r.base.Certificates) > 0 {
			t.Certificate = r.base.Certificates[0].Leaf
		}
		out[cluster] = t
	}
	return out
}

// TLSConfig returns a new configuration for the node at address. It calls [ReadCA] and [ReadKeyPair].
func TLSConfig(spec *fsm.UpstreamTLS, address string) (*tls.Config, error) {
	c, _, err := loadTLS(*spec)
	if err == nil {
		c.CurvePreferences = nil // these connections are few, so they can afford post-quantum key exchange
		c.ServerName, err = serverName(*spec, address)
	}
	return c, err
}

// serverName returns the name that the certificate of the node at address must have.
func serverName(spec fsm.UpstreamTLS, address string) (string, error) {
	host, _, err := net.SplitHostPort(address)
	return cmp.Or(spec.ServerName, host), err
}

// loadTLS returns the configuration of a cluster, without a server name, and the authorities that it names. The first
// curve is X25519, as for devices; brokers may choose others.
func loadTLS(spec fsm.UpstreamTLS) (c *tls.Config, authorities []*x509.Certificate, err error) {
	c = &tls.Config{
		MinVersion:         tls.VersionTLS12,
		CurvePreferences:   []tls.CurveID{tls.X25519, tls.CurveP256, tls.CurveP384, tls.CurveP521},
		InsecureSkipVerify: spec.Insecure,
	}
	if spec.CA != "" {
		if authorities, err = ReadCA(spec.CA); err != nil {
			return nil, nil, err
		}
		c.RootCAs = textfile.Pool(authorities)
	}
	pair, err := ReadKeyPair(spec.Cert, spec.Key)
	if err != nil {
		return nil, nil, err
	}
	PresentCertificate(c, pair)
	return c, authorities, nil
}
