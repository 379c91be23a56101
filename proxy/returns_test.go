package proxy

import (
	"slices"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// TestReturnThroughTheGateway restarts the home of a connected device.
func TestReturnThroughTheGateway(t *testing.T) {
	t.Parallel()
	w := tables.New(t, fsm.Policy{Kind: fsm.PolicyCluster, Cluster: "west"})
	one, two := newBroker(t, "one"), newBroker(t, "two")
	w.AddCluster("west", 1, one.change(), two.change())
	x := newTestGatewayWith(t, w, testConfig(), func(g *Gateway) {
		g.steady.Probe, g.steady.SteadyAfter = g.brokers.AcceptsDevices, time.Millisecond
	})
	key := x.keyAt("west", "one")
	_ = x.connect(packet5(key), accept5).Close()
	eventually(t, "a binding", func() bool { d, _ := w.Device(fsm.DeviceKey(key)); return d.Binding != 0 })
	addr := one.addr()
	one.stop()
	c := x.connect(packet5(key), accept5)
	one.listen(addr)
	expectEnd(t, c, nil) // after a DISCONNECT, some clients would not connect again
	x.connect(packet5(key), accept5)
	if ids := one.ids(); !slices.Contains(ids[slices.Index(ids, key)+1:], key) { // probes come at any time
		t.Errorf("the device is not at home, which saw %q", ids)
	}
	if got := two.seen()[0].got(); string(got) != string(mqtt.ClientDisconnect(mqtt.V5)) {
		t.Errorf("the other node got %x", got)
	}
}
