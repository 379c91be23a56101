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
