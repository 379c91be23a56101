package evict

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/health"
	"github.com/turnout-mqtt/turnout/proxy/session"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// homecoming is a scheduler that sends devices home, with probes that succeed while up is set.
type homecoming struct {
	*closings
	up atomic.Bool
}

// newHomecoming runs the scheduler until the test ends.
func newHomecoming(t *testing.T) (h *homecoming, stop func()) {
	h = &homecoming{closings: newClosings(t)}
	probe := func(context.Context, *fsm.Cluster, fsm.Node) bool { return h.up.Load() }
	nodes := health.NewWatcher(h.Tables.Tables, health.NewTracker(time.Now), probe, h.Wake)
	h.Nodes = nodes
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); nodes.Run(ctx) }()
	end := h.begin()
	return h, func() { end(); cancel(); <-done }
}

// stray connects devices that are bound to w1 to w2.
func (h *homecoming) stray(prefix string, n int, why session.Away) {
	for i := range n {
		key := fsm.DeviceKey(fmt.Sprintf("%s-%d", prefix, i))
		h.Assign(key, "west")
		h.Bind(key, "west", "w1")
		h.connectAway(key, why)
	}
}

// connectAway connects a device to w2.
func (h *homecoming) connectAway(key fsm.DeviceKey, why session.Away) {
	s := session.Info{
		Key: key, Version: 5, Index: h.Index(), Away: why, Since: time.Now(),
		Place: session.Place{Cluster: h.Topology().Cluster("west").ID, Node: h.FindNode("west", "w2").ID},
	}
	h.adopt(s)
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
		h.stray("a", 100, session.Fallback)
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
		h.wantReason("a-0", "return_home: the device was sent to its home node w1, which is up")
		for _, e := range h.ended {
			if !e.told {
				t.Errorf("%s: its broker was not told, and publishes the will", e.key)
			}
		}
	})
}

// The return of one device says nothing about others with its key, or with the beginning of its long identifier.
func TestLookalikesReturnAtTheFullRate(t *testing.T) {
	for _, key := range []fsm.DeviceKey{"shared", ""} {
		synctest.Test(t, func(t *testing.T) {
			h, stop := newHomecoming(t)
			defer stop()
			h.EditSpec(func(s *fsm.ClusterSpec) { s.ReturnsPerSecond = 5 })
			h.Assign("shared", "west")
			h.Bind("shared", "west", "w1")
			connect := func(tail uint64) {
				h.adopt(session.Info{
					Key: key, ClientID: strings.Repeat("p", session.MaxClientID), IDTail: tail, Version: 5, Index: h.Index(),
					Away: session.Fallback, Home: h.FindNode("west", "w1").ID, Since: time.Now(),
					Place: session.Place{Cluster: h.Topology().Cluster("west").ID, Node: h.FindNode("west", "w2").ID},
				})
			}
			for i := range uint64(20) {
				connect(i + 1)
			}
			h.up.Store(true)
			h.after(health.SteadyTime+10*time.Second, "", 20)
			connect(1) // its return has failed
			h.after(minBackoff, "", 20)
			h.after(2*minBackoff, "", 21)
		})
	}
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
		at := session.Place{Cluster: h.Topology().Cluster("south").ID, Node: h.FindNode("south", "s1").ID}
		for i := range 31 {
			key := fsm.DeviceKey(fmt.Sprintf("d-%d", i))
			h.Assign(key, "west")
			s := session.Info{Key: key, Version: 5, Index: h.Index(), Away: session.AtStandby, StandbyOf: west, Since: time.Now(), Place: at}
			h.adopt(s)
		}
		for _, id := range []string{"no key", ""} {
			h.adopt(session.Info{ClientID: id, Version: 5, Index: h.Index(), Away: session.AtStandby, StandbyOf: west, Since: time.Now(), Place: at})
		}
		h.after(time.Hour, "", 0)
		h.Assign("d-30", "south")
		h.Write(&fsm.SwitchStandby{Cluster: "west", IfVersion: version})
		pass(4 * time.Second)
		if n := h.closed("d"); n < 5 || n > 25 {
			t.Errorf("%d devices of 30 have left the standby after 4 s, at 5 per second", n)
		}
		h.after(time.Minute, "d", 30)
		h.after(0, "", 31) // with the one that has only a client identifier
		h.wantReason("d-0", "return_from_standby: the device was sent back from the standby to the cluster west")
	})
}

func TestDevicesFollowTheirPin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, stop := newHomecoming(t)
		defer stop()
		h.up.Store(true)
		h.devices("a", 2)
		h.ChangeDevice(fsm.DeviceChange{Key: "a-0", Pin: new(fsm.NodeName("w2"))})
		h.ChangeDevice(fsm.DeviceChange{Key: "a-1", Pin: new(fsm.NodeName("w1"))})
		h.after(time.Minute, "", 1)
		if h.ended[0].key != "a-0" {
			t.Errorf("%s was closed", h.ended[0].key)
		}
		h.connect("a-0", "w2")
		h.ChangeDevice(fsm.DeviceChange{Key: "a-0", Pin: new(fsm.NodeName("w1"))}) // right after it was sent to w2
		h.after(health.SteadyTime+maxScanPause, "a-0", 2)
	})
}

// TestHomeRestartsOften sends a device home each time, without a longer pause after some restarts.
func TestHomeRestartsOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, stop := newHomecoming(t)
		defer stop()
		h.up.Store(true)
		h.stray("a", 1, session.Fallback)
		h.after(health.SteadyTime+maxScanPause, "a", 1)
		for i := range 5 {
			h.after(time.Hour, "a", i+1)
			h.connectAway("a-0", session.Fallback)
			h.after(health.SteadyTime+maxScanPause, "a", i+2)
		}
	})
}

// TestUnwantedDeviceIsLeftAlone has a home that answers probes and declines a device.
func TestUnwantedDeviceIsLeftAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, stop := newHomecoming(t)
		defer stop()
		h.up.Store(true)
		h.stray("a", 1, session.Declined)
		for i := range 4 { // it comes back to the other node each time
			h.after(minBackoff<<i-10*time.Second, "a", i)
			h.after(30*time.Second, "a", i+1)
			h.connectAway("a-0", session.Declined)
		}
	})
}

func TestInheritedDeviceKeepsItsBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, stop := newHomecoming(t)
		defer stop()
		h.up.Store(true)
		h.stray("a", 1, session.Fallback)
		for s := range h.Sessions.Scan(0, false) {
			if h.Inherited(s, 3); h.FailedReturns(s) != 3 {
				t.Error("the next process would not get the backoff")
			}
		}
		h.after(minBackoff<<3-10*time.Second, "a", 0)
		h.after(30*time.Second, "a", 1)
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
		h.ChangeDevice(fsm.DeviceChange{Key: "a-99", Pin: new(fsm.NodeName("w1")), PinStrict: new(true)})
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
		h.wantReason("a-0", "node_lost: the cluster has not listed the node w1 for 3 polls")
		if h.closed("") != 100 || h.Sessions.Len() != 2 {
			t.Errorf("%d closed, %d left", h.closed(""), h.Sessions.Len())
		}
		h.connectAway("a-1", session.Fallback)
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
		h.stray("a", 1, session.Declined)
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
