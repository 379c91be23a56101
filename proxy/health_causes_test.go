package proxy

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/cause"
	"github.com/turnout-mqtt/turnout/proxy/health"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// logText is a log that a test reads.
type logText struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *logText) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logText) count(text string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), text)
}

// oneNode returns a gateway with a log and a broker that all devices go to. change may alter the spec of the cluster.
func oneNode(t *testing.T, change func(*fsm.ClusterSpec)) (*testGateway, *broker, *logText) {
	b := newBroker(t, "w1")
	tb := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	spec := fsm.DefaultSpec()
	spec.Driver, spec.Addresses = fsm.DriverStatic, map[fsm.NodeName]string{"w1": b.addr()}
	change(&spec)
	tb.Write(&fsm.PutCluster{Name: "west", Spec: spec})
	tb.Write(&fsm.UpdateNodes{Cluster: "west", Upsert: []fsm.NodeChange{b.change()}})
	tb.Write(&fsm.PutSettings{Unknown: &fsm.Policy{Kind: fsm.PolicyCluster, Cluster: "west"}})
	log := &logText{}
	w := newTestGatewayWith(t, tb, testConfig(), func(g *Gateway) { g.log = slog.New(slog.NewTextHandler(log, nil)) })
	return w, b, log
}

func (w *testGateway) onlyFailure() cause.Cause {
	w.t.Helper()
	f := w.gw.NodeFailures()
	if len(f) != 1 || f[0].Node != w.FindNode("west", "w1").ID || f[0].At.IsZero() {
		w.t.Fatalf("failures: %+v", f)
	}
	return f[0].Cause
}

func TestNodeFailureIsKept(t *testing.T) {
	w, b, log := oneNode(t, func(*fsm.ClusterSpec) {})
	w.connect(packet3("a"), accept3)
	if f := w.gw.NodeFailures(); len(f) > 0 {
		t.Errorf("failures of a node that works: %+v", f)
	}
	address := b.addr()
	b.stop()
	for range 3 {
		w.connect(packet3("a"), []byte{0x20, 2, 0, 3})
	}
	if c := w.onlyFailure(); c.Reason != cause.Refused || !strings.Contains(c.Text, address) {
		t.Errorf("%+v", c)
	}
	if n := log.count("reason=connection_refused"); n != 1 {
		t.Errorf("%d log lines about one cause", n)
	}
	b.listen(address)
	eventually(t, "no failure after a success", func() bool {
		w.connect(packet3("a"), nil)
		return len(w.gw.NodeFailures()) == 0
	})
	b.stop()
	w.connect(packet3("a"), []byte{0x20, 2, 0, 3})
	w.onlyFailure()
	if n := log.count("reason=connection_refused"); n != 1 {
		t.Errorf("%d log lines about an unsteady node", n)
	}
}

// TestClosedIsLoggedWhenItRepeats has a node close the connections of devices, which it may do because of one device.
func TestClosedIsLoggedWhenItRepeats(t *testing.T) {
	w, b, log := oneNode(t, func(*fsm.ClusterSpec) {})
	b.setScript(func(*brokerConn) {})
	for i := range health.MaxDoubts {
		if n := log.count("reason=closed"); n != 0 {
			t.Errorf("%d log lines after %d closes", n, i)
		}
		for range health.MaxDoubts { // retries of one device count once
			expectClosed(t, w.connect(packet3(fmt.Sprint("device-", i)), nil))
		}
		if c := w.onlyFailure(); c.Reason != cause.Closed {
			t.Errorf("%+v", c)
		}
	}
	if n := log.count("reason=closed"); n != 1 {
		t.Errorf("%d log lines after %d closes", n, health.MaxDoubts)
	}
}

func TestChangingClientIDsMarkNoNode(t *testing.T) {
	w, b, _ := oneNode(t, func(*fsm.ClusterSpec) {})
	b.setScript(func(*brokerConn) {})
	for i := range 3 * health.MaxDoubts {
		expectClosed(t, w.connect(packet3(fmt.Sprint("random-", i)), nil))
	}
	if f := w.gw.Monitor().Failures(); len(f) > 0 {
		t.Errorf("one new device marks %+v", f)
	}
	for i := range health.MaxDoubts {
		key := fmt.Sprint("known-", i)
		w.Write(&fsm.PutDevices{Changes: []fsm.DeviceChange{{Key: fsm.DeviceKey(key), Cluster: new(fsm.ClusterName("west"))}}})
		expectClosed(t, w.connect(packet3(key), nil))
	}
	if f := w.gw.Monitor().Failures(); len(f) != 1 {
		t.Errorf("several known devices mark %+v", f)
	}
}

// TestNodeFailureKnowsTheSpec looks at causes that depend on how the gateway connects.
func TestNodeFailureKnowsTheSpec(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		change func(*fsm.ClusterSpec)
		script func(*brokerConn)
		want   cause.Reason
	}{
		"authorities that cannot be read": {func(s *fsm.ClusterSpec) { s.TLS = &fsm.UpstreamTLS{CA: "file:/does/not/exist"} }, nil, cause.CAUnreadable},
		"a node that speaks TLS":          {func(*fsm.ClusterSpec) {}, func(c *brokerConn) { _, _ = c.conn.Write([]byte{21, 3, 3, 0, 2, 2, 70}) }, cause.NeedsTLS},
		"a web server":                    {func(*fsm.ClusterSpec) {}, func(c *brokerConn) { _, _ = c.conn.Write([]byte("HTTP/1.1 400 Bad Request\r\n\r\n")) }, cause.NotMQTT},
		"a node that cannot serve":        {func(*fsm.ClusterSpec) {}, func(c *brokerConn) { _, _ = c.conn.Write([]byte{0x20, 2, 0, 3}) }, cause.CannotServe},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w, b, _ := oneNode(t, tc.change)
			b.setScript(tc.script)
			_, _ = io.ReadAll(w.connect(packet3("a"), nil))
			if c := w.onlyFailure(); c.Reason != tc.want {
				t.Errorf("%+v, want %s", c, tc.want)
			}
		})
	}
}
