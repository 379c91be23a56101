package proxy

import (
	"context"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/health"
)

// slowly answers after a while that is longer than ConnackTimeout.
func slowly(pause time.Duration) func(*brokerConn) {
	return func(v *brokerConn) {
		time.Sleep(pause)
		v.accept()
	}
}

// TestSlowNodeIsWaitedFor has one node, which needs longer than ConnackTimeout.
func TestSlowNodeIsWaitedFor(t *testing.T) {
	t.Parallel()
	cfg := testConfig()
	cfg.ConnectTimeout, cfg.ConnackTimeout = patience, 20*time.Millisecond
	w, b := oneCluster(t, cfg)
	b.setScript(slowly(10 * cfg.ConnackTimeout))
	for range health.MaxDoubts + 1 {
		w.connect(packet3("a"), accept3)
	}
	if n := len(b.seen()); n != health.MaxDoubts+1 || w.gw.health.Failing() != 0 || w.attempts(attemptAccepted) != n {
		t.Errorf("%d attempts, %d nodes count as failing", n, w.gw.health.Failing())
	}
}

// TestSlowNodesOfACluster has three nodes that need more than half of ConnectTimeout each. A device that is passed on cannot be served in time.
func TestSlowNodesOfACluster(t *testing.T) {
	t.Parallel()
	cfg := testConfig()
	cfg.ConnectTimeout, cfg.ConnackTimeout = 3*time.Second, 1500*time.Millisecond
	w, brokers := threeNodes(t, cfg)
	for _, b := range brokers {
		b.setScript(slowly(2 * time.Second))
	}
	eventually(t, "a session", func() bool {
		c := w.dial()
		defer c.Close()
		_, _ = c.Write(packet3("a"))
		answer := make([]byte, len(accept3))
		_, err := c.Read(answer)
		return err == nil && answer[3] == 0
	})
}

// TestLateConnect has a device that needs longer for its CONNECT than the broker may take for the CONNACK.
func TestLateConnect(t *testing.T) {
	t.Parallel()
	cfg := testConfig()
	cfg.ConnectWait, cfg.ConnectTimeout = patience, 2*time.Second
	w, b := oneCluster(t, cfg)
	b.setScript(slowly(cfg.ConnectTimeout / 4))
	c := w.dial()
	time.Sleep(cfg.ConnectTimeout + cfg.ConnectTimeout/4)
	_, _ = c.Write(packet3("a"))
	expect(t, c, accept3)
}

func TestConnectWait(t *testing.T) {
	for _, tc := range []struct{ wait, timeout, want time.Duration }{
		{0, defaultConnectTimeout, defaultConnectWait}, {0, time.Second, time.Second}, {time.Minute, time.Second, time.Minute},
	} {
		c := Config{ConnectWait: tc.wait, ConnectTimeout: tc.timeout}
		if got := c.connectWait(); got != tc.want {
			t.Errorf("%v and %v: %v, want %v", tc.wait, tc.timeout, got, tc.want)
		}
	}
}

// TestDrainDoesNotWaitForSilentDevices drains a gateway with a device that may still take minutes for its CONNECT.
func TestDrainDoesNotWaitForSilentDevices(t *testing.T) {
	t.Parallel()
	cfg := testConfig()
	cfg.ConnectWait, cfg.ConnectTimeout = 5*time.Minute, 100*time.Millisecond
	w, _ := oneCluster(t, cfg)
	c := w.dial()
	eventually(t, "the connection", func() bool { return w.gw.pendingCount.Load() == 1 })
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := w.gw.Drain(ctx, 100, ""); err != nil {
		t.Error(err)
	}
	expectClosed(t, c)
}
