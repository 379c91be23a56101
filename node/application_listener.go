package node

import (
	"context"
	"net/netip"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/application"
	"github.com/turnout-mqtt/turnout/proxy/application/preface"
)

func (n *Node) newApplicationServer(o Options) (*application.Server, error) {
	c := &n.config.Config
	return application.New(application.Options{
		Tables: n.tables, Log: n.peer, Router: n.router, Dial: n.gateway.Brokers().ConnectAs,
		AskGateways: n.fleet.ExchangeClaims, ConnectWait: c.EffectiveConnectWait(), ConnectTimeout: c.ConnectTimeout,
		MaxConnectBytes: c.MaxConnectBytes, Listen: n.upgrader.applicationGate.Wrap(o.Listen),
		Detached: n.peer.Detached, NoteRetained: n.ledger.NoteRetained, IsDeserted: n.applications.IsDeserted,
		Logger:     o.Logger.With("part", "applications"),
		Traces:     n.gateway.Traces(),
		Memory:     n.memory,
		Registerer: o.Registerer,
	})
}

// openApplicationListeners needs the open gateway, which has read the certificates.
func (n *Node) openApplicationListeners(ctx context.Context) error {
	for _, c := range n.config.Listeners {
		if c.Role != proxy.RoleApplication {
			continue
		}
		l := application.Listener{Name: c.Name, Address: c.Address, Users: c.Users, MaxPacketBytes: c.MaxPacketBytes}
		for _, name := range c.Clusters {
			l.Clusters = append(l.Clusters, fsm.ClusterName(name))
		}
		l.Transport = preface.Options{
			ProxyProtocol: c.ProxyProtocol, Trusted: parseNetworks(c.Trusted),
			WebSocketPath: c.WebSocketPath, WebSocketOrigins: c.WebSocketOrigins,
		}
		if c.TLS != nil {
			l.Transport.TLS, l.Transport.MaxRecordSize = n.gateway.ListenerTLS(c.Name), c.TLS.MaxRecordSize
		}
		if c.Forwarded != nil {
			l.Transport.ForwardedHeader, l.Transport.Forwarders = c.Forwarded.Header, parseNetworks(c.Forwarded.From)
		}
		if err := n.listeners.Open(ctx, l); err != nil {
			return err
		}
	}
	return nil
}

func parseNetworks(validated []string) (networks []netip.Prefix) {
	for _, cidr := range validated {
		networks = append(networks, netip.MustParsePrefix(cidr))
	}
	return networks
}

// AddApplicationListener adds a listener for applications that reaches all clusters. Without users, it admits any.
func (c *Config) AddApplicationListener(name, address string, users []string) {
	if len(users) == 0 {
		users = []string{"*"}
	}
	c.Listeners = append(c.Listeners, proxy.ListenerConfig{
		Name: name, Address: address, Role: proxy.RoleApplication, Clusters: []string{"*"}, Users: users,
	})
}
