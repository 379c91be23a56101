package proxy

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/cause"
	"github.com/turnout-mqtt/turnout/test/harness"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// gatewayBeforeName has one node, whose name resolves to hosts. Those that end in "?" are silent.
func gatewayBeforeName(t *testing.T, b *broker, cfg Config, hosts string) (w *testGateway, port string) {
	_, port, _ = net.SplitHostPort(b.addr())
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
	tb := tables.New(t, fsm.Policy{Kind: fsm.PolicyCluster, Cluster: "west"})
	tb.AddCluster("west", 1, tables.Up("w1", "node.test:"+port))
	return newTestGatewayWith(t, tb, cfg, func(g *Gateway) {
		g.brokers.Names.Lookup = func(context.Context, string) ([]netip.Addr, error) { return addrs, nil }
	}), port
}

func TestAllAddressesOfAName(t *testing.T) {
	t.Parallel()
	for hosts, listening := range map[string]string{
		"::1 127.0.0.1":                 "127.0.0.1",
		"127.0.0.2 ::1":                 "::1",
		"127.0.0.1 127.0.0.2 127.0.0.3": "127.0.0.1",
		"::1? 127.0.0.1":                "127.0.0.1",
		"127.0.0.2? 127.0.0.3? 127.0.0.4? 127.0.0.5? 127.0.0.6? 127.0.0.1": "127.0.0.1",
	} {
		t.Run(hosts, func(t *testing.T) {
			t.Parallel()
			b := newBrokerAt(t, "w1", listening)
			w, _ := gatewayBeforeName(t, b, testConfig(), hosts)
			if !w.gw.brokers.AcceptsDevices(t.Context(), w.Topology().Cluster("west"), w.FindNode("west", "w1")) {
				t.Error("the probe does not reach the broker")
			}
			for i := range 6 {
				w.connect(packet3(fmt.Sprint("dev-", i)), accept3)
			}
			if ids := b.ids(); len(ids) != 1+6 || w.attempts(attemptDial) != 0 {
				t.Errorf("the broker saw %v, and %d dials count as failed", ids, w.attempts(attemptDial))
			}
			w.gw.brokers.Names.Resolve("node.test:1", func(first netip.AddrPort, _ error) {
				if first.Addr().String() != listening {
					t.Errorf("the next device begins at %s", first)
				}
			})
		})
	}
}

func TestCauseNamesEachAddress(t *testing.T) {
	t.Parallel()
	cfg := testConfig()
	cfg.DialTimeout = time.Second
	for hosts, want := range map[string]string{"::1 127.0.0.2": "nothing listens at", "::1? 127.0.0.2": "no connection to"} {
		w, port := gatewayBeforeName(t, newBroker(t, "w1"), cfg, hosts)
		w.connect(packet3("a"), []byte{0x20, 2, 0, 3})
		c := w.onlyFailure()
		for _, text := range []string{"node.test:", want + " [::1]:", "nothing listens at 127.0.0.2:"} {
			if c.Reason != cause.Refused || !strings.Contains(c.Text, text+port) {
				t.Errorf("%+v lacks %q", c, text)
			}
		}
	}
}

// TestAddressThatDoesNotServe accepts connections at the first address, and does not answer in MQTT there.
func TestAddressThatDoesNotServe(t *testing.T) {
	w, port := gatewayBeforeName(t, newBroker(t, "w1"), testConfig(), "::1 127.0.0.1")
	wrong := &broker{t: t, conns: map[net.Conn]bool{}}
	wrong.setScript(func(c *brokerConn) { _, _ = c.conn.Write([]byte{0xD0, 0}) })
	wrong.listen("[::1]:" + port)
	t.Cleanup(wrong.stop)
	w.connect(packet3("a"), []byte{0x20, 2, 0, 3})
	if c := w.onlyFailure(); !strings.Contains(c.Text, "[::1]:"+port) {
		t.Errorf("%+v", c)
	}
	w.connect(packet3("a"), accept3)
}

// TestDeviceLeavesWhileAddressesAreDialed wants no dial to outlive its device.
func TestDeviceLeavesWhileAddressesAreDialed(t *testing.T) {
	t.Parallel()
	cfg := testConfig()
	cfg.DialTimeout, cfg.ConnectTimeout = time.Minute, time.Minute
	w, port := gatewayBeforeName(t, newBroker(t, "w1"), cfg, "127.0.0.2? 127.0.0.3?")
	dialing := func() int {
		n, _ := strconv.Atoi(port)
		sockets, _ := os.ReadFile("/proc/net/tcp")
		return strings.Count(string(sockets), fmt.Sprintf(":%04X 02 ", n)) // SYN_SENT
	}
	c := w.connect(packet3("a"), nil)
	eventually(t, "two dials", func() bool { return dialing() == 2 })
	_ = c.(*net.TCPConn).SetLinger(0)
	_ = c.Close()
	eventually(t, "no dial", func() bool { return dialing() == 0 })
}
