package proxy

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/health"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/route"
	"github.com/turnout-mqtt/turnout/test/harness/await"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

const patience = 20 * time.Second

// portableVariable, if it is not empty, has the gateways of all tests use the portable event engine, which is the one of macOS.
const portableVariable = "TURNOUT_TEST_PORTABLE"

// portableEngine reports whether the gateways of tests run without epoll.
func portableEngine() bool { return runtime.GOOS != "linux" || os.Getenv(portableVariable) != "" }

// TestMain lets the test binary be a gateway of BenchmarkGateways.
func TestMain(m *testing.M) {
	if dir := os.Getenv(gatewayVariable); dir != "" {
		if err := runBenchGateway(dir); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	goleak.VerifyTestMain(m)
}

var eventually = await.True // waits for a condition

func discardLog() *slog.Logger { return slog.New(slog.DiscardHandler) }

func ptr[T any](v T) *T { return &v }

// testGateway is a gateway with tables of its own.
type testGateway struct {
	*tables.Tables
	t        testing.TB
	behind   atomic.Bool               // the tables have not caught up since the start
	frozenAt atomic.Pointer[time.Time] // stops the clock of Options.Now
	gw       *Gateway
	reg      *prometheus.Registry
}

func (w *testGateway) now() time.Time {
	if at := w.frozenAt.Load(); at != nil {
		return *at
	}
	return time.Now()
}

func testConfig() Config {
	c := DefaultConfig()
	c.Listeners = []ListenerConfig{{Name: "mqtt", Address: "127.0.0.1:0"}}
	c.DeferAccept = false // so that probes are seen
	return c
}

func newTestGateway(t testing.TB, w *tables.Tables, cfg Config) *testGateway {
	t.Helper()
	return newTestGatewayWith(t, w, cfg, func(*Gateway) {})
}

// newWorldWith is newWorld with a gateway that is changed before it is opened.
func newTestGatewayWith(t testing.TB, w *tables.Tables, cfg Config, change func(*Gateway)) *testGateway {
	t.Helper()
	reg := prometheus.NewRegistry()
	x := &testGateway{Tables: w, t: t, reg: reg}
	g, err := New(cfg, Options{Tables: w.Tables, Proposer: w, MayPlace: func() bool { return !x.behind.Load() }, CaughtUp: func() bool { return !x.behind.Load() }, Registerer: reg, Now: x.now})
	if err != nil {
		t.Fatal(err)
	}
	g.portable = portableEngine()
	rules := relay.DefaultRules()
	rules.AnswerWait = 0                   // devices of tests are alive, and closing need not wait for a sign of that
	rules.NodeWait = 20 * time.Millisecond // scripted brokers wait for the end of the stream
	g.rules = &rules
	g.steady.Probe = func(context.Context, *fsm.Cluster, fsm.Node) bool { return false } // brokers of tests count their connections
	change(g)
	g.lingerTime = patience // a device that was refused closes in time, or the test waits for it
	if err := g.Open(context.Background()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		if err := g.Close(ctx); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	x.gw = g
	return x
}

// metric sums the series of a counter whose labels include these pairs.
func (w *testGateway) metric(name string, pairs ...string) (sum float64) {
	w.t.Helper()
	families, err := w.reg.Gather()
	if err != nil {
		w.t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() != name {
			continue
		}
	series:
		for _, m := range f.Metric {
			for i := 0; i < len(pairs); i += 2 {
				found := false
				for _, l := range m.Label {
					found = found || l.GetName() == pairs[i] && l.GetValue() == pairs[i+1]
				}
				if !found {
					continue series
				}
			}
			sum += m.GetCounter().GetValue() + m.GetGauge().GetValue()
		}
	}
	return sum
}

func (w *testGateway) results(r string) int {
	return int(w.metric("turnout_connects_total", "result", r))
}

// dial connects to a listener.
func (w *testGateway) dial() net.Conn { return w.dialTo("mqtt") }

func (w *testGateway) dialTo(listener string) net.Conn {
	w.t.Helper()
	c, err := net.Dial("tcp", w.gw.Addrs()[listener].String())
	if err != nil {
		w.t.Fatal(err)
	}
	w.t.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(patience))
	return c
}

// connect sends a CONNECT and expects this answer.
func (w *testGateway) connect(packet, want []byte) net.Conn {
	w.t.Helper()
	c := w.dial()
	if _, err := c.Write(packet); err != nil {
		w.t.Fatal(err)
	}
	expect(w.t, c, want)
	return c
}

// expect reads exactly these bytes.
func expect(t testing.TB, c net.Conn, want []byte) {
	t.Helper()
	got := make([]byte, len(want))
	n, err := io.ReadFull(c, got)
	if err != nil || !bytes.Equal(got, want) {
		t.Fatalf("device got % x (%v), want % x", got[:n], err, want)
	}
}

// expectEnd reads exactly these bytes and then the end of the stream, in order: no reset. Then it closes.
func expectEnd(t testing.TB, c net.Conn, want []byte) {
	t.Helper()
	defer c.Close()
	got, err := io.ReadAll(c)
	if err != nil || !bytes.Equal(got, want) {
		t.Fatalf("device got % x (%v), want % x and the end", got, err, want)
	}
}

// expectClosed reads nothing but the end, be it in order or by a reset.
func expectClosed(t testing.TB, c net.Conn) {
	t.Helper()
	got, err := io.ReadAll(c)
	if len(got) > 0 || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("device got % x (%v), want a closed connection", got, err)
	}
}

// packet3 and packet5 make a CONNECT of 3.1.1 and 5.0 with clean session.
func packet3(id string) []byte { return connectPacket("MQTT", 4, 0x02, nil, field(id)) }

func packet5(id string) []byte { return connectPacket("MQTT", 5, 0x02, []byte{0}, field(id)) }

func packet31(id string) []byte { return connectPacket("MQIsdp", 3, 0x02, nil, field(id)) }

func field(s string) []byte {
	return append(binary.BigEndian.AppendUint16(nil, uint16(len(s))), s...)
}

func connectPacket(name string, level, flags byte, props []byte, fields ...[]byte) []byte {
	body := append(field(name), level, flags, 0, 60)
	body = append(body, props...)
	for _, f := range fields {
		body = append(body, f...)
	}
	p := []byte{0x10}
	n := len(body)
	for n >= 0x80 {
		p, n = append(p, byte(n)|0x80), n>>7
	}
	return append(append(p, byte(n)), body...)
}

// ringOrder returns a cluster's nodes in the order of its ring for a key, by name. All of them must be up.
func (w *testGateway) ringOrder(cluster fsm.ClusterName, key string) (names []string) {
	c := w.Topology().Cluster(cluster)
	d := route.Decide(w.gw.views.complete(), &route.Request{
		Hash: route.KeyHash([]byte(key)), Keyed: true, Found: true, Device: fsm.Device{Cluster: c.ID}, // neither pin nor binding
	}, health.NewTracker(time.Now), route.MaxCandidates)
	for _, n := range d.Candidates() {
		if n.State != fsm.NodeUp || n.Draining {
			w.t.Fatalf("node %s is not up, so the order is not the ring's", n.Name)
		}
		names = append(names, string(n.Name))
	}
	return names
}

// keyAt finds a device key whose ring begins with this node.
func (w *testGateway) keyAt(cluster fsm.ClusterName, node string) string {
	for i := range 10_000 {
		if key := fmt.Sprintf("dev-%d", i); w.ringOrder(cluster, key)[0] == node {
			return key
		}
	}
	w.t.Fatalf("no key leads to %s", node)
	return ""
}
