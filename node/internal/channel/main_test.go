package channel

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"syscall"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/test/harness/await"
	"github.com/turnout-mqtt/turnout/test/harness/stub"
)

// TestMain fails when a goroutine is left, after it was waited for: on a busy machine the last ones end late.
func TestMain(m *testing.M) {
	await.Exit(m.Run())
}

var waitFor = await.True // waits for a condition

// loopback returns a guard that lets tests reach their own servers. If it lets any other address pass, the
// test fails and nothing is dialed.
func loopback(t *testing.T) *driver.Guard {
	t.Helper()
	g, err := driver.NewGuard(driver.Config{Allow: []string{"127.0.0.0/8", "::1/128"}})
	if err != nil {
		t.Fatal(err)
	}
	connect := g.Dial
	g.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		if !netip.MustParseAddrPort(address).Addr().IsLoopback() {
			t.Errorf("the guard allows %s", address)
			return nil, net.ErrClosed
		}
		return connect(ctx, network, address)
	}
	return g
}

// refusing returns an address of this test that refuses connections: its port is bound, but nobody listens.
func refusing(t *testing.T) string {
	t.Helper()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Close(fd) })
	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		t.Fatal(err)
	}
	bound, err := syscall.Getsockname(fd)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("127.0.0.1:%d", bound.(*syscall.SockaddrInet4).Port)
}

func quiet() *slog.Logger { return slog.New(slog.DiscardHandler) }

func newTestMetrics() *Metrics { return NewMetrics(prometheus.NewRegistry()) }

var (
	reply = stub.Reply
	gauge = stub.ReadMetric
	has   = stub.HasLabel
)

// serving accepts one connection after the other, each of which serve closes, and returns the address.
func serving(t *testing.T, serve func(net.Conn)) string { return stub.Serve(t, listen(t), serve) }

// closing returns the address of a server that writes and closes.
func closing(t *testing.T, text string) string { return serving(t, stub.WriteAndClose(text)) }

func listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// fake returns the URL of a server that is closed with the test.
func fake(t *testing.T, h http.HandlerFunc) string {
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return s.URL
}
