package proxy

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/health"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/route"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// homecoming is a closer that sends devices home, with probes that succeed while up is set.
type homecoming struct {
	*closings
	up atomic.Bool
}

// newHomecoming runs the closer until the test ends.
func newHomecoming(t *testing.T) (h *homecoming, stop func()) {
	h = &homecoming{closings: newClosings(t)}
	probe := func(context.Context, *fsm.Cluster, fsm.Node) bool { return h.up.Load() }
	nodes := health.NewWatcher(h.Tables.Tables, health.NewTracker(time.Now), probe, func() { notify(h.wake) })
	v := &views{tables: h.Tables.Tables, log: slog.New(slog.DiscardHandler), changed: func(*route.View) {}}
	h.returns = newReturns(v.get, nodes, func(key fsm.DeviceKey, at Place) {
		h.Write(&fsm.Bind{Bindings: []fsm.Binding{{Key: key, Cluster: at.Cluster, Node: at.Node}}})
	})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); nodes.Run(ctx) }()
	end := h.begin()
	return h, func() { end(); cancel(); <-done }
}

// stray connects devices that are bound to w1 to w2.
func (h *homecoming) stray(prefix string, n int, why away) {
	for i := range n {
		key := fsm.DeviceKey(fmt.Sprintf("%s-%d", prefix, i))
		h.Assign(key, "west")
		h.Bind(key, "west", "w1")
		h.connectAway(key, why)
	}
}

// connectAway connects a device to w2.
func (h *homecoming) connectAway(key fsm.DeviceKey, why away) {
	s := &session{
		key: key, version: 5, index: h.Index(), away: why, since: time.Now().UnixNano(),
		place: Place{h.Topology().Cluster("west").ID, h.FindNode("west", "w2").ID},
	}
	h.sessions.add(s)
	h.added(s)
}

// after wants a number of sessions with this prefix closed after a time.
func (h *homecoming) after(d time.Duration, prefix string, want int) {
	h.t.Helper()
	pass(d)
	if n := h.closed(prefix); n != want {
		h.t.Errorf("%d of %q closed after %s, want %d", n, prefix, time.Since(h.started), want)
	}
}

func TestDevicesReturnHome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, stop := newHomecoming(t)
		defer stop()
		h.EditSpec(func(s *fsm.ClusterSpec) { s.ReturnsPerSecond = 5 })
		h.stray("a", 100, awayFallback)
		h.devices("stays", 3)
		h.after(time.Minute, "", 0) // the home is down
		h.up.Store(true)
		h.after(health.SteadyTime-time.Second, "", 0)
		h.up.Store(false)
		h.after(3*time.Second, "", 0) // and again
		h.up.Store(true)
		pass(health.SteadyTime + 3*time.Second)
		before := h.closed("a")
		if before == 0 {
			t.Fatal("no device was sent home")
		}
		h.after(10*time.Second, "a", before+50)
		h.EditSpec(func(s *fsm.ClusterSpec) { s.NoReturns = true })
		synctest.Wait()
		before = h.closed("a")
		h.after(time.Minute, "a", before)
		h.EditSpec(func(s *fsm.ClusterSpec) { s.NoReturns = false })
		h.after(time.Minute, "a", 100)
		h.after(time.Hour, "stays", 0)
		for _, e := range h.ended {
			if !e.told {
				t.Errorf("%s: its broker was not told, and publishes the will", e.key)
			}
		}
	})
}

// TestDevicesReturnFromTheStandby: once their cluster works again, devices leave the standby at the return rate. One that was assigned to the standby stays.
func TestDevicesReturnFromTheStandby(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, stop := newHomecoming(t)
		defer stop()
		h.AddCluster("south", 1, tables.Up("s1", "h:9"))
		h.EditSpec(func(s *fsm.ClusterSpec) { s.ReturnsPerSecond, s.Standby = 5, "south" })
		west, version := h.Topology().Cluster("west").ID, h.Topology().Cluster("west").Version
		h.Write(&fsm.SwitchStandby{Cluster: "west", On: true, IfVersion: version})
		at := Place{h.Topology().Cluster("south").ID, h.FindNode("south", "s1").ID}
		for i := range 31 {
			key := fsm.DeviceKey(fmt.Sprintf("d-%d", i))
			h.Assign(key, "west")
			s := &session{key: key, version: 5, index: h.Index(), away: awayStandby, instead: west, since: time.Now().UnixNano(), place: at}
			h.sessions.add(s)
			h.added(s)
		}
		h.after(time.Hour, "d", 0)
		h.Assign("d-30", "south")
		h.Write(&fsm.SwitchStandby{Cluster: "west", IfVersion: version})
		pass(4 * time.Second)
		if n := h.closed("d"); n < 5 || n > 25 {
			t.Errorf("%d devices of 30 have left the standby after 4 s, at 5 per second", n)
		}
		h.after(time.Minute, "d", 30)
	})
}

func TestDevicesFollowTheirPin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, stop := newHomecoming(t)
		defer stop()
		h.up.Store(true)
		h.devices("a", 2)
		h.ChangeDevice(fsm.DeviceChange{Key: "a-0", Pin: ptr(fsm.NodeName("w2"))})
		h.ChangeDevice(fsm.DeviceChange{Key: "a-1", Pin: ptr(fsm.NodeName("w1"))})
		h.after(time.Minute, "", 1)
		if h.ended[0].key != "a-0" {
			t.Errorf("%s was closed", h.ended[0].key)
		}
		h.connect("a-0", "w2")
		h.ChangeDevice(fsm.DeviceChange{Key: "a-0", Pin: ptr(fsm.NodeName("w1"))}) // right after it was sent to w2
		h.after(health.SteadyTime+maxWalkPause, "a-0", 2)
	})
}

// TestHomeRestartsOften sends a device home each time, without a longer pause after some restarts.
func TestHomeRestartsOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, stop := newHomecoming(t)
		defer stop()
		h.up.Store(true)
		h.stray("a", 1, awayFallback)
		h.after(health.SteadyTime+maxWalkPause, "a", 1)
		for i := range 5 {
			h.after(time.Hour, "a", i+1)
			h.connectAway("a-0", awayFallback)
			h.after(health.SteadyTime+maxWalkPause, "a", i+2)
		}
	})
}

// TestUnwantedDeviceIsLeftAlone has a home that answers probes and declines a device.
func TestUnwantedDeviceIsLeftAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, stop := newHomecoming(t)
		defer stop()
		h.up.Store(true)
		h.stray("a", 1, awayDeclined)
		for i := range 4 { // it comes back to the other node each time
			h.after(declinedPause<<i-10*time.Second, "a", i)
			h.after(30*time.Second, "a", i+1)
			h.connectAway("a-0", awayDeclined)
		}
	})
}

// state changes what discovery says of a node of west.
func (h *homecoming) state(node fsm.NodeName, s fsm.NodeState) {
	n := h.FindNode("west", node)
	h.Write(&fsm.UpdateNodes{Cluster: "west", Upsert: []fsm.NodeChange{{Name: node, Address: n.Address, State: s}}})
}

// TestDevicesLeaveALostNode has a node that is not listed any more, and returns.
func TestDevicesLeaveALostNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, stop := newHomecoming(t)
		defer stop()
		h.up.Store(true)
		h.closing(10, false)
		h.devices("a", 100)
		h.connect("", "w1")
		h.ChangeDevice(fsm.DeviceChange{Key: "a-99", Pin: ptr(fsm.NodeName("w1")), PinStrict: ptr(true)})
		poll := time.Duration(fsm.DefaultSpec().PollSeconds) * time.Second
		h.state("w1", fsm.NodeSuspect)
		h.after(2*poll, "", 0)
		h.state("w1", fsm.NodeUp)
		h.after(time.Hour, "", 0) // one answer without it says nothing
		h.state("w1", fsm.NodeSuspect)
		h.devices("late", 1) // found no other node
		h.after(lostPolls*poll-time.Second, "", 0)
		pass(2 * time.Second)
		h.after(5*time.Second, "", h.closed("")+50)
		h.after(time.Minute, "a", 99)
		if h.closed("") != 100 || h.sessions.total.Load() != 2 {
			t.Errorf("%d closed, %d left", h.closed(""), h.sessions.total.Load())
		}
		h.connectAway("a-1", awayFallback)
		h.Bind("a-1", "west", "w1")
		h.after(time.Hour, "a-1", h.closed("a-1"))
		before := h.closed("a-1")
		h.state("w1", fsm.NodeUp)
		h.after(time.Minute, "a-1", before+1)
	})
}

// TestBrokersMoveADevice has a device that connected elsewhere before the gateway learned that its home is evacuated.
func TestBrokersMoveADevice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, stop := newHomecoming(t)
		defer stop()
		h.stray("a", 1, awayDeclined)
		h.state("w1", fsm.NodeEvacuating)
		h.after(time.Minute, "", 0)
		h.state("w1", fsm.NodeUp)
		h.up.Store(true)
		h.after(time.Hour, "", 0)
		if d, _ := h.Device("a-0"); d.Binding != h.FindNode("west", "w2").ID {
			t.Errorf("its home is node %d", d.Binding)
		}
	})
}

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
	if ids := one.ids(); ids[len(ids)-1] != key {
		t.Errorf("the device is not at home, which saw %q", ids)
	}
	if got := two.seen()[0].got(); string(got) != string(mqtt.ClientDisconnect(mqtt.V5)) {
		t.Errorf("the other node got %x", got)
	}
}
