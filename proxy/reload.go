package proxy

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/turnout-mqtt/turnout/proxy/listenertls"
)

// CheckFiles reads the files that the listeners name, as New does.
func CheckFiles(c Config) error {
	var errs []error
	for _, l := range c.Listeners {
		if l.TLS != nil {
			if _, err := listenertls.Load(*l.TLS); err != nil {
				errs = append(errs, fmt.Errorf("listener %q: %w", l.Name, err))
			}
		}
	}
	return errors.Join(errs...)
}

// Reload reads the certificates of the listeners and the authorities of the broker clusters again. After an error, the old ones stay in use.
func (g *Gateway) Reload() error {
	var errs []error
	g.Files(func(_ string, reload func() error, _ ...string) { errs = append(errs, reload()) })
	return errors.Join(errs...)
}

// Files calls each for every set of files that is read together, with the function that reads it again. A set of a listener or a broker
// cluster that is gone is no longer named.
func (g *Gateway) Files(each func(what string, reload func() error, paths ...string)) {
	g.mu.Lock()
	listeners := slices.Clone(g.listeners)
	g.mu.Unlock()
	for _, l := range listeners {
		if l.tls == nil {
			continue
		}
		what := fmt.Sprintf("listener %q", l.cfg.Name)
		each(what, func() error {
			if err := l.tls.Reload(); err != nil {
				return fmt.Errorf("%s: %w", what, err)
			}
			return nil
		}, l.cfg.TLS.Paths()...)
	}
	topology := g.views.get().Topology
	for id, trust := range g.brokers.TLS.Trusted() {
		var paths []string
		for _, ref := range []string{trust.Reference, trust.CertReference, trust.KeyReference} {
			if path, ok := strings.CutPrefix(ref, "file:"); ok {
				paths = append(paths, path)
			}
		}
		if c := topology.ClusterByID(id); c != nil {
			reload := func() error { return g.brokers.TLS.Reload(id) }
			each(fmt.Sprintf("certificates for broker cluster %q", c.Name), reload, paths...)
		}
	}
}
