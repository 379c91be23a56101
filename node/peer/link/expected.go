package link

import (
	"crypto/tls"
	"slices"
	"strings"

	"github.com/turnout-mqtt/turnout/fsm"
)

// expectsPrefix begins an ALPN name with which a member says whom it dials. No server selects this protocol.
// It travels in the ClientHello, so it also reaches a stranger whose certificate the member will refuse.
const expectsPrefix = "turnout-expects/"

// nameTarget returns the TLS configuration with which a member dials the gateway id.
func nameTarget(config *tls.Config, id fsm.GatewayID) *tls.Config {
	config = config.Clone()
	config.NextProtos = []string{expectsPrefix + string(id)}
	return config
}

// watchTarget returns a configuration that calls mistaken if the client expects another gateway than self.
func watchTarget(config *tls.Config, self fsm.GatewayID, mistaken func()) *tls.Config {
	next := config.GetConfigForClient
	config = config.Clone()
	config.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if slices.ContainsFunc(hello.SupportedProtos, func(name string) bool {
			id, ok := strings.CutPrefix(name, expectsPrefix)
			return ok && id != string(self)
		}) {
			mistaken()
		}
		if next == nil {
			return nil, nil
		}
		return next(hello)
	}
	return config
}
