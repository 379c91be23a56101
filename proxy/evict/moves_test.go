package evict

import (
	"testing"
	"testing/synctest"

	"github.com/turnout-mqtt/turnout/fsm"
)

func TestBatchesOfAMoveFollowQuickly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClosings(t)
		defer c.begin()()
		countEnded := func() int {
			c.mu.Lock()
			defer c.mu.Unlock()
			return len(c.ended)
		}
		keys := c.devices("d", 2)
		pass(maxScanPause)
		spec := fsm.MoveSpec{From: "west", To: "east", Rate: 100, Close: fsm.CloseDisconnect, Arrive: 60}
		c.Write(&fsm.StartMove{Spec: spec, Total: 2, Millis: 1})
		c.Write(&fsm.MoveDevices{Move: 1, Keys: keys[:1], Live: []byte{1}, To: keys[0], Millis: 1})
		pass(orderDelay - minPause)
		c.Write(&fsm.MoveDevices{Move: 1, Keys: keys[1:], Live: []byte{1}, From: keys[0], To: keys[1], Millis: 1})
		if pass(orderDelay - minPause); countEnded() != 1 {
			t.Errorf("before other gateways had time for the second batch: %d closed", countEnded())
		}
		if pass(orderDelay / 2); countEnded() != 2 {
			t.Errorf("after that: %d closed", countEnded())
		}
	})
}

// TestMoveNeedsNoScan also has a session that was routed just before a batch that does not concern it.
func TestMoveNeedsNoScan(t *testing.T) {
	c := newClosings(t)
	c.closing(fsm.MaxRate, false)
	keys := c.devices("d", 3)
	c.connect(keys[0], "w2")
	late := c.connect(keys[1], "w1").Info()
	spec := fsm.MoveSpec{From: "west", To: "east", Rate: 100, Close: fsm.CloseDisconnect, Arrive: 60}
	c.Write(&fsm.StartMove{Spec: spec, Total: 3, Millis: 1})
	c.Write(&fsm.MoveDevices{Move: 1, Keys: keys[:1], Live: []byte{1}, To: keys[0], Millis: 1})
	c.adopt(late)
	c.runStep(t.Context(), c.started)
	c.runStep(t.Context(), c.started.Add(orderDelay))
	if c.closed("d") != 2 || !c.scanAt.IsZero() {
		t.Errorf("%d closed, want 2; next scan at %v, want none", c.closed("d"), c.scanAt)
	}

	c.move(keys[2:], &fsm.CloseOrder{Mode: fsm.ClosePlain}) // the next batch must not hide this order
	c.Write(&fsm.MoveDevices{Move: 1, Keys: keys[1:2], Live: []byte{1}, From: keys[0], To: keys[1], Millis: 1})
	c.runStep(t.Context(), c.started.Add(2*orderDelay))
	c.runStep(t.Context(), c.started.Add(3*orderDelay))
	if c.Sessions.Len() != 0 {
		t.Errorf("%d sessions are left", c.Sessions.Len())
	}
}
