package proxy

import (
	"bytes"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// TestDeviceThatLeftIsNotConnected has devices leave over each kind of listener, with nodes that ignore the DISCONNECT: the devices are neither counted nor
// listed any more, and may connect again.
func TestDeviceThatLeftIsNotConnected(t *testing.T) {
	x := newTestClusters(t)
	over := make(chan struct{})
	defer close(over)
	x.west.setScript(func(v *brokerConn) {
		v.answer(accept5)
		v.drain()
		<-over
	})
	for _, kind := range kinds {
		d, v := x.join(t, kind, entry{}, packet5(kind), accept5)
		_, _ = d.Write([]byte{0xE0, 1, 0})
		_ = d.Close()
		eventually(t, "no session over "+kind, func() bool {
			page, _ := x.gw.ListSessions(SessionFilter{}, 0, 10)
			return x.gw.Sessions() == 0 && len(x.gw.SessionCounts()) == 0 && len(page) == 0
		})
		if got := v.got(); !bytes.Equal(got, []byte{0xE0, 1, 0}) || v.isClosed() {
			t.Errorf("%s: the node got % x, closed %v", kind, got, v.isClosed())
		}
	}
	if n := x.gw.sessions.Len(); n != len(kinds) {
		t.Errorf("%d sessions wait for their node", n)
	}
}

// TestNobodyWaitsForANodeThatStays has a device connect again whose node would otherwise have hours to close the old connection.
func TestNobodyWaitsForANodeThatStays(t *testing.T) {
	x := newTestClustersWith(t, func(g *Gateway) {
		rules := relay.DefaultRules()
		rules.NodeWait = time.Hour
		g.rules = &rules
	})
	for range 3 {
		d, v := x.join(t, "tcp", entry{}, packet3("a"), accept3) // brokers close at the end of the stream
		_, _ = d.Write([]byte{0xE0, 0})
		_ = d.Close()
		eventually(t, "the DISCONNECT", func() bool { return len(v.got()) == 2 })
		_ = x.connect(packet3("a"), accept3).Close()
		eventually(t, "the end at the node", v.isClosed)
	}
}

// TestSessionEndsWhenItsBrokerCloses has a silent device whose socket would linger for an hour.
func TestSessionEndsWhenItsBrokerCloses(t *testing.T) {
	reasons := make(chan string, 3)
	x := newTestClustersWith(t, func(g *Gateway) {
		rules := relay.DefaultRules()
		rules.Linger = time.Hour
		g.rules = &rules
		g.sessions.Watch(func(_ *session.Session, reason string) { reasons <- reason })
	})
	x.west.setScript(func(v *brokerConn) { v.answer(accept3) })
	device := x.connect(packet3("a"), accept3)
	eventually(t, "the end of the session", func() bool { return len(reasons) == 2 && x.gw.Sessions() == 0 })
	if page, _ := x.gw.ListSessions(SessionFilter{}, 0, 10); len(page) != 0 || x.gw.sessions.Len() != 1 {
		t.Errorf("listed %v, lingering %d", page, x.gw.sessions.Len())
	}
	_ = device.Close()
	eventually(t, "the end of the socket", func() bool { return x.gw.sessions.Len() == 0 })
	if begin, end := <-reasons, <-reasons; begin != "" || end != relay.CauseUpstreamEnd.String() || len(reasons) > 0 {
		t.Errorf("the watcher got %q, %q and %d more", begin, end, len(reasons))
	}
}
