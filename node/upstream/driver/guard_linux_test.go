package driver

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/test/harness"
)

// TestGuardTriesAllAddresses stands for management APIs, checks and command channels, which all dial through the guard.
func TestGuardTriesAllAddresses(t *testing.T) {
	t.Parallel()
	for hosts, want := range map[string]string{ // "?" marks a silent address; 127.0.1.1 is not allowed
		"::1 127.0.0.1": "",
		"127.0.0.2? 127.0.0.3? 127.0.0.4? ::1? 127.0.0.1": "",
		"127.0.1.1 127.0.0.1":                             "",
		"127.0.1.1":                                       "refused_address: the address is not allowed by upstream.allow",
		"127.0.1.1 ::1 127.0.0.2":                         "unreachable: connection refused at [::1]:PORT; connection refused at 127.0.0.2:PORT",
	} {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer ln.Close()
		_, port, _ := net.SplitHostPort(ln.Addr().String())
		var addrs []netip.Addr
		for word := range strings.FieldsSeq(hosts) {
			host, silent := strings.CutSuffix(word, "?")
			addrs = append(addrs, netip.MustParseAddr(host))
			if silent {
				stop, err := harness.SilentPort(net.JoinHostPort(host, port))
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(stop)
			}
		}
		g, _ := NewGuard(Config{Allow: []string{"127.0.0.0/24", "::1/128"}})
		g.lookup = func(context.Context, string, string) ([]netip.Addr, error) { return addrs, nil }
		conn, err := g.DialContext(t.Context(), "tcp", "node.test:"+port)
		got := fmt.Sprint(err)
		if err == nil {
			got = conn.RemoteAddr().String()
			_ = conn.Close()
		}
		if want = strings.ReplaceAll(cmp.Or(want, "127.0.0.1:PORT"), "PORT", port); got != want {
			t.Errorf("%s: got %q, want %q", hosts, got, want)
		}
	}
}
