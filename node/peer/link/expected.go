package link

import (
	"bytes"
	"crypto/tls"
	"io"
	"net"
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

// recordHandshake is the first byte of a TLS connection (RFC 8446 section 5.1).
const recordHandshake = 22

// watchPlainPort is watchTarget for a port without TLS. An invited gateway that lost its disk has also lost its
// certificate, but the members still dial it with TLS. The result reads conn from its first byte.
func watchPlainPort(conn net.Conn, self fsm.GatewayID, mistaken func()) io.Reader {
	var seen bytes.Buffer
	if _, err := io.CopyN(&seen, conn, 1); err == nil && seen.Bytes()[0] == recordHandshake {
		hello := io.MultiReader(bytes.NewReader([]byte{recordHandshake}), io.TeeReader(conn, &seen))
		// Without a certificate, the handshake always fails after the ClientHello.
		_ = tls.Server(silentConn{conn, hello}, watchTarget(&tls.Config{}, self, mistaken)).Handshake()
	}
	return io.MultiReader(&seen, conn)
}

// silentConn reads from another reader and sends nothing.
type silentConn struct {
	net.Conn
	from io.Reader
}

func (c silentConn) Read(b []byte) (int, error)  { return c.from.Read(b) }
func (c silentConn) Write(b []byte) (int, error) { return len(b), nil }
