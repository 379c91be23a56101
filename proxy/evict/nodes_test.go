package evict

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/health"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

func (c *closings) drain(node fsm.NodeName, mode fsm.CloseMode, perSecond uint32) {
	c.Write(&fsm.SetNode{Cluster: "west", Node: node, Draining: true, Close: &fsm.CloseOrder{Mode: mode, PerSecond: perSecond}})
}

// TestDrainEmptiesANode closes the sessions on a draining node at its rate, of which this gateway has half, and no others.
func TestDrainEmptiesANode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClosings(t)
		c.AddGateway(1)
		c.AddGateway(2)
		defer c.begin()()
		c.devices("dev", 100)
		c.connect("", "w1") // without a key
		for i := range 10 {
			c.connect(fsm.DeviceKey(fmt.Sprint("other-", i)), "w2")
		}
		c.connect("east", "e1")
		c.drain("w1", fsm.CloseDisconnect, 20)
		pass(orderDelay)
		c.restart()
		time.Sleep(5 * time.Second)
		c.about("", 51)
		c.connect("found-no-other", "w1") // decided in knowledge of the drain
		pass(time.Minute)
		if len(c.ended) != 101 || c.closed("other")+c.closed("east")+c.closed("found") != 0 {
			t.Errorf("closed %d: %v", len(c.ended), c.ended)
		}
		for _, e := range c.ended {
			if e.cause != relay.CauseMoved || !e.told {
				t.Errorf("%+v", e)
			}
		}
	})
}

// TestDrainWaits has reasons to leave the sessions where they are, one after the other.
func TestDrainWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClosings(t)
		defer c.begin()()
		c.devices("dev", 100)
		state := func(node fsm.NodeName, address string, s fsm.NodeState) {
			c.Write(&fsm.UpdateNodes{Cluster: "west", Upsert: []fsm.NodeChange{{Name: node, Address: address, State: s}}})
		}
		at := 0
		stands := func(why string) {
			t.Helper()
			synctest.Wait()
			at = len(c.ended)
			pass(time.Hour)
			if len(c.ended) != at {
				t.Errorf("%d closed, %s", len(c.ended)-at, why)
			}
		}
		goesOn := func(after string) {
			t.Helper()
			pass(3 * time.Second)
			if n := len(c.ended) - at; n < 15 || n > 31 {
				t.Errorf("%d closed after %s", n, after)
			}
		}
		state("w2", "h:2", fsm.NodeDown)
		c.drain("w1", fsm.ClosePlain, 10)
		stands("although no other node is up")
		state("w2", "h:2", fsm.NodeUp)
		goesOn("another node is up")
		c.closing(0, true)
		stands("although closing is stopped")
		c.closing(0, false)
		goesOn("closing was allowed again")
		state("w1", "h:1", fsm.NodeEvacuating)
		stands("although the brokers move the devices")
		state("w1", "h:1", fsm.NodeUp)
		goesOn("the evacuation")
		c.Write(&fsm.SetNode{Cluster: "west", Node: "w1"})
		stands("although the drain is over")
		if len(c.ended) == 100 {
			t.Error("nothing was left to close at the end")
		}
		for _, e := range c.ended {
			if e.told {
				t.Errorf("the will of %s is not published", e.key)
			}
		}
	})
}

// TestDrainLeavesPinnedDevices: they would come back to the node. Once the pin is gone, they go too.
func TestDrainLeavesPinnedDevices(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClosings(t)
		defer c.begin()()
		c.Assign("pinned", "west")
		c.ChangeDevice(fsm.DeviceChange{Key: "pinned", Pin: new(fsm.NodeName("w1"))})
		c.connect("pinned", "w1")
		c.devices("dev", 3)
		c.drain("w1", fsm.CloseDisconnect, 0)
		pass(time.Hour)
		if len(c.ended) != 3 || c.closed("dev") != 3 {
			t.Errorf("closed: %v", c.ended)
		}
		c.ChangeDevice(fsm.DeviceChange{Key: "pinned", Pin: new(fsm.NodeName(""))})
		pass(2 * pinPause)
		if c.closed("pinned") != 1 {
			t.Error("the device stays although its pin is gone")
		}
	})
}

// TestDrainFindsLateSessions has a session that was decided before the drain and arrives after the walk.
func TestDrainFindsLateSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClosings(t)
		defer c.begin()()
		late := session.Info{Key: "late", Index: c.Index(), Place: session.Place{Cluster: c.Topology().Cluster("west").ID, Node: c.FindNode("west", "w1").ID}}
		c.drain("w1", fsm.CloseDisconnect, 0)
		time.Sleep(time.Hour)
		c.adopt(late)
		pass(maxScanPause)
		if c.closed("late") != 1 {
			t.Error("still on the draining node")
		}
	})
}

// TestDrainStopsInTheMiddle has the stop switch thrown by the very session before: not one more.
func TestDrainStopsInTheMiddle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClosings(t)
		c.devices("dev", 100)
		c.closing(fsm.MaxRate, false)
		end := c.Sessions.EndRelay
		c.Sessions.EndRelay = func(s *session.Session, e relay.Ending) {
			end(s, e)
			if len(c.ended) == 7 {
				c.closing(fsm.MaxRate, true)
			}
		}
		c.drain("w1", fsm.ClosePlain, 0)
		for now, i := time.Now(), 0; i < 10; i++ {
			c.runStep(t.Context(), now)
			now = now.Add(orderDelay)
		}
		if len(c.ended) != 7 {
			t.Errorf("%d closed, stopped after 7", len(c.ended))
		}
	})
}

// TestDrainLooksWhetherOthersAnswer has a cluster whose nodes nobody reports as down: the gateway finds out itself before it closes anything.
func TestDrainLooksWhetherOthersAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, stop := newHomecoming(t)
		defer stop()
		h.devices("dev", 100)
		h.drain("w1", fsm.CloseDisconnect, 2)
		h.after(time.Hour, "", 0)
		h.up.Store(true)
		pass(health.MaxProbePause + 10*time.Second)
		before := h.closed("dev")
		if before < 18 || before > 42 {
			t.Errorf("%d closed after the other node is back", before)
		}
		h.up.Store(false)
		pass(2 * health.ProbePause)
		h.after(time.Hour, "dev", h.closed("dev"))
		h.up.Store(true)
		h.after(2*time.Minute, "dev", 100)
		if h.Nodes.(*health.Watcher).Watched() > 0 {
			t.Error("the other node is probed although no device goes there")
		}
	})
}
