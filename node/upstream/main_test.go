package upstream

import (
	"fmt"
	"log/slog"
	"syscall"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/test/harness/await"
)

// TestMain fails when a goroutine is left, after it was waited for: on a busy machine the last ones end late.
func TestMain(m *testing.M) {
	await.Exit(m.Run())
}

var waitFor = await.True // waits for a condition

// loopback returns a guard that lets tests reach their own servers.
func loopback(t *testing.T) *driver.Guard {
	t.Helper()
	g, err := driver.NewGuard(driver.Config{Allow: []string{"127.0.0.0/8", "::1/128"}})
	if err != nil {
		t.Fatal(err)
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

func emqxSpec(urls ...string) fsm.ClusterSpec {
	s := fsm.DefaultSpec()
	s.ManagementURLs = urls
	return s
}

var newDriver = builtinDrivers().newDriver
