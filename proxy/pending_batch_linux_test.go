package proxy

import (
	"bytes"
	"fmt"
	"net"
	"sync"
	"testing"

	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// TestResetInABatchSuppressesTheWill lets many CONNECTs and resets arrive in one round. The gateway then gives an
// attempt up after the batch has sent the CONNECT, but before it hears that the dial has succeeded.
func TestResetInABatchSuppressesTheWill(t *testing.T) {
	t.Parallel()
	w, b := oneCluster(t, testConfig())
	b.setScript(func(v *brokerConn) { v.drain() })
	const n = 16
	var devices []net.Conn
	for range n + 1 {
		c := w.dial()
		_, _ = c.Write(packet5("a")[:1])
		devices = append(devices, c)
	}
	devices[n].Close()
	eventually(t, "the last device accepted", func() bool { return w.results(string(resultHangup)) == 1 })
	var held sync.WaitGroup
	release := make(chan struct{})
	for _, loop := range w.gw.events.Loops() {
		held.Add(1)
		loop.Post(func() { held.Done(); <-release })
	}
	held.Wait()
	for i, c := range devices[:n] {
		_, _ = c.Write(packet5(fmt.Sprint("dev-", i))[1:])
		leave(c)
	}
	close(release)
	eventually(t, "all attempts given up", func() bool { return w.attempts(attemptAbandoned) == n && len(b.seen()) > 0 })
	for _, v := range b.seen() {
		eventually(t, "the end at the broker", v.isClosed)
		if got := v.got(); !bytes.Equal(got, mqtt.ClientDisconnect(mqtt.V5)) {
			t.Errorf("%s: the node got % x, want DISCONNECT", v.c.ClientID, got)
		}
	}
}
