package proxy

import (
	"crypto/tls"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/dial"
)

// Roles of a listener. A Gateway keeps the certificates of both kinds, but package application serves applications.
const (
	RoleDevice      = "device"
	RoleApplication = "application"
)

func (l *ListenerConfig) validateRole() error {
	switch {
	case l.Role == "" || l.Role == RoleDevice:
		if len(l.Clusters) > 0 || len(l.Users) > 0 || l.MaxPacketBytes != 0 {
			return fmt.Errorf("role: must be %q with clusters, users or max_packet_bytes", RoleApplication)
		}
	case l.Role != RoleApplication:
		return fmt.Errorf("role: must be %q or %q", RoleDevice, RoleApplication)
	case l.TLS != nil && l.TLS.HandOver:
		return errors.New("tls.hand_over: is only for devices; applications reconnect in an upgrade")
	case len(l.Clusters) == 0 || len(l.Clusters) > fsm.MaxClusters:
		return errors.New(`clusters: list the clusters that may receive the applications' credentials, or ["*"]`)
	case len(l.Users) == 0:
		return errors.New(`users: list the user names or certificate names of the applications, or ["*"] for anybody`)
	case l.MaxPacketBytes != 0 && (l.MaxPacketBytes < 1<<10 || l.MaxPacketBytes > 256<<20):
		return fmt.Errorf("max_packet_bytes: must be 0, or %d to %d", 1<<10, 256<<20)
	case l.ConnectsPerSource != 0 || l.NewDevicesPerSource != 0:
		return fmt.Errorf("role: must be %q with connects_per_source or new_devices_per_source", RoleDevice)
	}
	for i, name := range l.Clusters {
		if name != "*" && !fsm.ClusterName(name).Valid() {
			return fmt.Errorf(`clusters[%d]: must be the name of one cluster, or "*"`, i)
		}
	}
	for i, name := range l.Users {
		if name == "" || name != strings.TrimSpace(name) {
			return fmt.Errorf("users[%d]: must not be empty, nor begin or end with a space", i)
		}
	}
	return nil
}

// EffectiveConnectWait returns ConnectWait, or its default.
func (c *Config) EffectiveConnectWait() time.Duration { return c.connectWait() }

// ListenerTLS returns the TLS settings of a listener after Open, or nil for a plain one. They follow reloaded files.
func (g *Gateway) ListenerTLS(name string) *tls.Config {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, l := range g.listeners {
		if l.cfg.Name == name && l.tls != nil {
			return l.tls.TLSConfig()
		}
	}
	return nil
}

// Brokers returns the resolver, source addresses and TLS settings with which devices reach brokers.
func (g *Gateway) Brokers() *dial.Brokers { return g.brokers }
