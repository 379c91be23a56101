package evict

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

func TestWrong(t *testing.T) {
	const west, east = 1, 2
	clusters := map[fsm.ClusterID]*fsm.Cluster{
		west: {ID: west, Nodes: []fsm.Node{{ID: 11, Address: "h:1"}, {ID: 12, Address: "h:2"}, {ID: 13}}},
		east: {ID: east, Nodes: []fsm.Node{{ID: 21, Address: "h:3"}}},
	}
	s := &session.Session{Key: "a", Place: session.Place{Cluster: west, Node: 11}, Index: 100}
	for _, tc := range []struct {
		name  string
		rec   fsm.Device
		wrong bool
	}{
		{"where it belongs", fsm.Device{Cluster: west}, false},
		{"another cluster", fsm.Device{Cluster: east}, true},
		{"another cluster, older than the decision", fsm.Device{Cluster: east, Version: 100}, false},
		{"no cluster any more", fsm.Device{}, true},
		{"a cluster that is gone", fsm.Device{Cluster: 9}, true},
		{"blocked", fsm.Device{Cluster: west, Blocked: true}, true},
		{"pinned to its node", fsm.Device{Cluster: west, Pin: 11}, false},
		{"pinned to another node", fsm.Device{Cluster: west, Pin: 12}, true},
		{"pinned to a node without an address", fsm.Device{Cluster: west, Pin: 13}, false},
		{"pinned to a node that is gone", fsm.Device{Cluster: west, Pin: 19}, false},
		{"bound to another node", fsm.Device{Cluster: west, Binding: 12}, false},
	} {
		if tc.rec.Version == 0 {
			tc.rec.Version = 101
		}
		for mode, want := range map[fsm.CloseMode]bool{fsm.CloseNextConnect: false, fsm.ClosePlain: tc.wrong, fsm.CloseDisconnect: tc.wrong} {
			tc.rec.Enforce = mode
			if got := isMisplaced(s, &tc.rec, clusters[tc.rec.Cluster]); got != want {
				t.Errorf("%s, %s: %v", tc.name, mode, got)
			}
		}
		if isMisplaced(s, &fsm.Device{}, nil) {
			t.Errorf("%s, but without a record: wrong", tc.name)
		}
	}
	clusters[east].OnStandby = true
	for _, blocked := range []bool{false, true} {
		rec := fsm.Device{Cluster: east, Version: 101, Enforce: fsm.CloseDisconnect, Blocked: blocked}
		if isMisplaced(s, &rec, clusters[east]) != blocked {
			t.Errorf("a device that was moved to a cluster on its standby, blocked %v", blocked)
		}
	}
	gone := &session.Session{Key: "a", Place: session.Place{Cluster: 9, Node: 91}, Index: 100}
	if isMisplaced(gone, &fsm.Device{Cluster: 9, Pin: 92, Version: 101, Enforce: fsm.ClosePlain}, nil) {
		t.Error("wrong in a cluster that is gone")
	}
}

// TestClosingsOfSessionsThatEnded asks for one session after the other while closing is stopped, each of which ends by itself: nothing of them is kept. Those that
// stay are closed when closing is allowed again.
func TestClosingsOfSessionsThatEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClosings(t)
		c.closing(0, true)
		stay := 0
		for i := range 20 * minPrune {
			key := fsm.DeviceKey("ends")
			if i%20 == 0 {
				key = "stays"
				stay++
			}
			s := c.connect(key, "w1")
			c.Request(s.ID, fsm.ClosePlain, relay.CauseClosed)
			if key == "ends" {
				s.SessionEnded(nil, relay.Stats{})
			}
			c.runStep(t.Context(), time.Now())
		}
		if n := max(len(c.requests.endings), len(c.queues[0].ids)); n > 2*stay+minPrune {
			t.Errorf("%d closings are kept for %d sessions", n, stay)
		}
		c.closing(0, false)
		defer c.begin()()
		pass(time.Minute)
		if n := c.closed("stays"); n != stay || c.Sessions.Len() != 0 {
			t.Errorf("%d of %d closed, %d sessions left", n, stay, c.Sessions.Len())
		}
	})
}

func TestEndingsOfOrders(t *testing.T) {
	for _, tc := range []struct {
		record fsm.Device
		code   byte
		will   bool
	}{
		{fsm.Device{Enforce: fsm.CloseDisconnect}, 0x9C, false},
		{fsm.Device{Enforce: fsm.CloseDisconnect, Blocked: true}, 0x98, false},
		{fsm.Device{Enforce: fsm.CloseReturn}, 0, false},
		{fsm.Device{Enforce: fsm.ClosePlain}, 0, true},
		{fsm.Device{Enforce: fsm.ClosePlain, Blocked: true}, 0, true},
	} {
		d, _ := checkOrder(&candidate{Session: &session.Session{}, record: tc.record, topo: fsm.New().Topology()})
		if e := d.ending; e.Cause != relay.CauseMoved || e.Code != tc.code || e.Will != tc.will {
			t.Errorf("%+v: %+v", tc.record, e)
		}
	}
}
