package upstream

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/drivers"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/test/harness/await"
	"github.com/turnout-mqtt/turnout/test/harness/stub"
)

// TestMain fails when a goroutine is left, after it was waited for: on a busy machine the last ones end late.
func TestMain(m *testing.M) {
	// Go's resolver makes a channel at its first use. That channel must not belong to the clock of one test.
	resolver := net.Resolver{PreferGo: true, Dial: new(stub.Network).DialContext}
	_, _ = resolver.LookupHost(context.Background(), "mqtt.test.")
	await.Exit(m.Run())
}

// network has all servers of these tests. Their ports differ, so the tests do not meet.
var network stub.Network

// waitFor advances the simulated clock until a condition holds. It gives up long before a poll that is an hour away.
func waitFor(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for end := time.Now().Add(10 * time.Minute); !holds(); after(100 * time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("%s: not seen", what)
		}
	}
}

// loopback returns a guard that lets tests reach their own servers.
func loopback(t *testing.T) *driver.Guard { return newGuard(t, "127.0.0.0/8", "::1/128") }

func newGuard(t *testing.T, allow ...string) *driver.Guard {
	t.Helper()
	g, err := driver.NewGuard(driver.Config{Allow: allow})
	if err != nil {
		t.Fatal(err)
	}
	g.Dial = network.DialContext
	return g
}

func quiet() *slog.Logger { return slog.New(slog.DiscardHandler) }

func newTestMetrics() *Metrics { return NewMetrics(prometheus.NewRegistry()) }

func emqxSpec(urls ...string) fsm.ClusterSpec {
	s := fsm.DefaultSpec()
	s.ManagementURLs = urls
	return s
}

var newDriver = drivers.Builtin().NewDriver

var (
	reply = stub.Reply
	gauge = stub.ReadMetric
	has   = stub.HasLabel
)

// serving accepts one connection after the other, each of which serve closes, and returns the address.
func serving(t *testing.T, serve func(net.Conn)) string { return stub.Serve(t, listen(), serve) }

// closing returns the address of a server that writes and closes.
func closing(t *testing.T, text string) string { return serving(t, stub.WriteAndClose(text)) }

func listen() net.Listener { return network.Listen("tcp", network.FreeAddress()) }

// refusing returns an address that refuses connections.
func refusing() string { return network.FreeAddress().String() }

// newServer returns an HTTP server that the caller starts. It is closed with the test.
func newServer(t *testing.T, l net.Listener, h http.HandlerFunc) *httptest.Server {
	s := &httptest.Server{Listener: l, Config: &http.Server{Handler: h}}
	t.Cleanup(s.Close)
	return s
}

// fake starts an HTTP server and returns its URL.
func fake(t *testing.T, h http.HandlerFunc) string {
	s := newServer(t, listen(), h)
	s.Start()
	return s.URL
}

func fakeTLS(t *testing.T, h http.HandlerFunc) *httptest.Server {
	s := newServer(t, listen(), h)
	s.StartTLS()
	return s
}
