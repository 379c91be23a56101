package link

import (
	"crypto/tls"
	"net"
)

// Guests serves clients that have no valid certificate and come to get one. A guest never reaches Raft or the calls,
// and its whole visit counts as a handshake, with the same deadline and limits.
type Guests struct {
	// ServerName is the TLS server name (SNI) that makes a client a guest.
	ServerName string
	TLS        *tls.Config
	// Serve answers a guest after the TLS handshake. The port closes the connection afterwards.
	Serve func(net.Conn)
}

// extendConfig returns the TLS configuration for one connection. The handshake sets *isGuest if it uses g.TLS.
func (g *Guests) extendConfig(members *tls.Config, isGuest *bool) *tls.Config {
	if g == nil {
		return members
	}
	config := members.Clone()
	config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if hello.ServerName != g.ServerName {
			return members, nil
		}
		*isGuest = true
		return g.TLS, nil
	}
	return config
}
