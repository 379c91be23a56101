package proxy

import (
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/health"
)

// hasFailed reports whether a node is taken for failing.
func (w *testGateway) hasFailed(node string) bool {
	w.t.Helper()
	n, ok := w.Topology().Cluster("west").NodeByName(fsm.NodeName(node))
	if !ok {
		w.t.Fatalf("no node %s", node)
	}
	return w.gw.health.FailedSince(n.ID, time.Time{})
}

// homed returns as many device keys whose home is the node.
func (w *testGateway) homed(node string, n int) (keys []string) {
	w.t.Helper()
	for i := 0; len(keys) < n; i++ {
		if key := fmt.Sprintf("home-%d", i); w.ringOrder("west", key)[0] == node {
			keys = append(keys, key)
		}
	}
	return keys
}

// leave breaks a connection off, as a device that gives up may do.
func leave(c net.Conn) {
	_ = c.(*net.TCPConn).SetLinger(0)
	_ = c.Close()
}

// silence is how long devices wait here before they give up.
const silence = 3 * time.Second

// TestDevicesThatGiveUpFindAFrozenNode has a node that accepts and says nothing, and devices with less patience than the gateway.
func TestDevicesThatGiveUpFindAFrozenNode(t *testing.T) {
	t.Parallel()
	cfg := testConfig()
	cfg.ConnackTimeout = 2 * silence
	w, brokers := threeNodes(t, cfg)
	brokers["w2"].setScript(func(v *brokerConn) { v.drain() })
	var waiting []net.Conn
	for _, key := range w.homed("w2", health.MaxDoubts) {
		c := w.dial()
		_, _ = c.Write(packet5(key))
		waiting = append(waiting, c)
	}
	eventually(t, "the CONNECTs at the node", func() bool { return len(brokers["w2"].seen()) == health.MaxDoubts })
	offered := time.Now()
	if w.hasFailed("w2") {
		t.Fatal("taken for failing before anybody gave up")
	}
	<-time.After(time.Until(offered.Add(silence))) // what is tested is what follows from this time
	for _, c := range waiting {
		leave(c)
	}
	eventually(t, "the node to be taken for failing", func() bool { return w.hasFailed("w2") })
	if w.hasFailed("w1") || w.hasFailed("w3") {
		t.Error("other nodes are taken for failing")
	}
	if n, late := w.attempts(attemptAbandoned), w.attempts(attemptTimeout); n+late < health.MaxDoubts {
		t.Errorf("%d attempts abandoned, %d timed out", n, late)
	}
}

// TestDevicesThatLeaveAtOnceBlameNobody has as many devices that leave while the node has not had its time yet, or while it waits for them.
func TestDevicesThatLeaveAtOnceBlameNobody(t *testing.T) {
	t.Parallel()
	cfg := testConfig()
	cfg.ConnectTimeout, cfg.ConnackTimeout = 4*time.Minute, time.Minute
	w, brokers := threeNodes(t, cfg)
	brokers["w2"].setScript(func(v *brokerConn) { v.drain() })
	const n = 3 * health.MaxDoubts
	for i, key := range w.homed("w2", n) {
		c := w.dial()
		_, _ = c.Write(packet5(key))
		eventually(t, "the CONNECT at the node", func() bool { return len(brokers["w2"].seen()) == i+1 })
		leave(c)
		eventually(t, "the attempt given up", func() bool { return w.attempts(attemptAbandoned) == i+1 })
	}
	if w.hasFailed("w2") || w.gw.health.Failing() != 0 {
		t.Errorf("failed: %v, %d nodes ailing", w.hasFailed("w2"), w.gw.health.Failing())
	}
}

// TestDevicesThatDawdleOverAuthenticationBlameNobody has devices that leave long after the node's AUTH: it is them who were waited for.
func TestDevicesThatDawdleOverAuthenticationBlameNobody(t *testing.T) {
	t.Parallel()
	cfg := testConfig()
	cfg.ConnectTimeout, cfg.ConnackTimeout = 4*time.Minute, 2*silence
	w, brokers := threeNodes(t, cfg)
	brokers["w2"].setScript(func(v *brokerConn) { v.answer(challenge()); v.drain() })
	var waiting []net.Conn
	for _, key := range w.homed("w2", health.MaxDoubts) {
		waiting = append(waiting, w.connect(authConnect(key), challenge()))
	}
	<-time.After(silence)
	for _, c := range waiting {
		leave(c)
	}
	eventually(t, "the attempts given up", func() bool { return w.attempts(attemptAbandoned) == health.MaxDoubts })
	if w.hasFailed("w2") || w.gw.health.Failing() != 0 {
		t.Errorf("failed: %v, %d nodes ailing", w.hasFailed("w2"), w.gw.health.Failing())
	}
}
