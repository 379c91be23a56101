package node

import "net"

// Addresses are where an open gateway listens, as "host:port".
type Addresses struct {
	Listeners         map[string]string // of devices and applications, by name
	API, Peer, Gossip string
}

// Addresses returns where the gateway listens; what is not open is empty.
func (n *Node) Addresses() Addresses {
	a := Addresses{Listeners: map[string]string{}, Peer: n.peer.Addr(), Gossip: n.peer.GossipAddr(), API: text(n.api.Addr())}
	for name, addr := range n.gateway.Addrs() {
		a.Listeners[name] = text(addr)
	}
	for name, addr := range n.listeners.Addrs() {
		a.Listeners[name] = text(addr)
	}
	return a
}

func text(a net.Addr) string {
	if a == nil {
		return ""
	}
	return a.String()
}

// advertisedAPI is how other people reach the admin API: the configured address, with the peer port's host in place of a wildcard.
func (c *Config) advertisedAPI() string {
	host, port, err := net.SplitHostPort(c.API.Address)
	if err != nil || port == "0" {
		return ""
	}
	if ip := net.ParseIP(host); host != "" && (ip == nil || !ip.IsUnspecified()) {
		return c.API.Address
	}
	for _, address := range []string{c.Peer.Advertise, c.Peer.Address} {
		h, _, err := net.SplitHostPort(address)
		if ip := net.ParseIP(h); err == nil && h != "" && (ip == nil || !ip.IsUnspecified()) {
			return net.JoinHostPort(h, port)
		}
	}
	return c.API.Address
}
