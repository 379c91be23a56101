package evict

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

func (c *closings) noteReason(s *session.Session, _ relay.Stats, e *session.Ending) {
	if e != nil {
		c.reasons.Store(s.Key, e.Detail+": "+e.Text)
	}
}

func (c *closings) wantReason(key fsm.DeviceKey, format string, args ...any) {
	c.t.Helper()
	pass(5 * time.Minute)
	if got, _ := c.reasons.Load(key); got != fmt.Sprintf(format, args...) {
		c.t.Errorf("%s: %v\nwant %s", key, got, fmt.Sprintf(format, args...))
	}
}

// record writes a command as an operator does, and returns its name in the log.
func (c *closings) record(cmd fsm.Command, by fsm.Author) string {
	by.Millis = 1000
	c.Write(&fsm.Recorded{Author: by, Command: cmd})
	return fmt.Sprintf("change %d (%s, 1970-01-01T00:00:01Z)", c.Index(), c.Changes(c.Index()-1, 1)[0].Operation)
}

func TestReasonsNameTheirChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClosings(t)
		defer c.begin()()
		c.devices("d", 6)
		put := func(change fsm.DeviceChange, by fsm.Author) string {
			return c.record(&fsm.PutDevices{Changes: []fsm.DeviceChange{change}, Close: &fsm.CloseOrder{Mode: fsm.ClosePlain}}, by)
		}
		east, bulk := new(fsm.ClusterName("east")), fsm.Author{Request: "import", Parts: true}
		put(fsm.DeviceChange{Key: "d-0", Cluster: east}, bulk)
		blocked := put(fsm.DeviceChange{Key: "d-1", Blocked: new(true)}, fsm.Author{})
		pinned := put(fsm.DeviceChange{Key: "d-2", Pin: new(fsm.NodeName("w2"))}, fsm.Author{})
		imported := put(fsm.DeviceChange{Key: "d-3", Cluster: east}, bulk)
		c.wantReason("d-0", "reassigned: the device was reassigned to the cluster east by %s", imported)
		c.wantReason("d-1", "blocked: the device was blocked by %s", blocked)
		c.wantReason("d-2", "reassigned: the device was reassigned to the node w2 of the cluster west by %s", pinned)

		spec := fsm.MoveSpec{From: "west", To: "east", Rate: 10, Close: fsm.CloseDisconnect, Arrive: 60}
		c.Write(&fsm.StartMove{Spec: spec, Total: 1, Millis: 1})
		c.Write(&fsm.MoveDevices{Move: 1, Keys: []fsm.DeviceKey{"d-4"}, Live: []byte{1}, To: "d-4", Millis: 1})
		c.wantReason("d-4", "reassigned: the device was reassigned to the cluster east by move 1")
		c.connect("d-4", "e1")
		c.Write(&fsm.ChangeMove{Move: 1, Action: fsm.MoveRevert, Millis: 1})
		c.Write(&fsm.MoveDevices{Move: 1, Keys: []fsm.DeviceKey{"d-4"}, Live: []byte{1}, To: "d-4", Millis: 1})
		c.wantReason("d-4", "reassigned: the device was reassigned to the cluster west by the revert of move 1")

		drain := &fsm.SetNode{Cluster: "west", Node: "w1", Draining: true, Close: &fsm.CloseOrder{Mode: fsm.ClosePlain}}
		c.wantReason("d-5", "node_drained: the node w1 was drained by %s", c.record(drain, fsm.Author{}))
	})
}
