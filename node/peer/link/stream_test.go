package link

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"sync/atomic"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
)

func serveEcho(c *Config) {
	c.Streams = map[string]StreamHandler{"echo": func(_ fsm.GatewayID, conn net.Conn) {
		if _, err := io.WriteString(conn, "hi"); err == nil {
			_, _ = io.Copy(conn, conn)
		}
	}}
}

func TestStreamsAreForMembers(t *testing.T) {
	t.Parallel()
	there := openLink(t, serveEcho)
	stranger := openLink(t, func(c *Config) { c.Dialer = testDialer(t, gatewayA, "") })
	if _, err := stranger.OpenStream(t.Context(), there.Target, "echo"); err == nil {
		t.Error("a gateway without a cluster got a stream")
	}
	if _, err := openLink(t, nil).OpenStream(t.Context(), there.Target, "unknown"); err == nil {
		t.Error("an unknown stream was opened")
	}
}

func TestWithdrawnAuthorityEndsStreams(t *testing.T) {
	t.Parallel()
	certs := newCertificates(t)
	for side := range 2 {
		var withdrawn atomic.Bool
		configure := func(c *Config) {
			serveEcho(c)
			certs.secure(&c.Dialer)
			c.ServerTLS = func() *tls.Config { return certs.server }
			c.Trusts = func([]*x509.Certificate) bool { return !withdrawn.Load() }
		}
		links := []*testLink{openLink(t, configure), openLink(t, configure)}
		conn, err := links[0].OpenStream(t.Context(), links[1].Target, "echo")
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		links[side].RecheckCertificates() // changes nothing yet
		got := make([]byte, 3)
		_, _ = io.WriteString(conn, "!")
		if _, err := io.ReadFull(conn, got); err != nil || string(got) != "hi!" {
			t.Fatalf("read %q, %v", got, err)
		}
		withdrawn.Store(true)
		links[side].RecheckCertificates()
		_, _ = io.WriteString(conn, "!")
		if _, err := conn.Read(got); err == nil {
			t.Errorf("side %d keeps the stream", side)
		}
	}
}
