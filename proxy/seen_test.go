package proxy

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

// aged are devices with bindings of day 0 at a gateway, on day 1.
func aged(t *testing.T, ids ...string) *testGateway {
	w, _ := threeNodes(t, testConfig())
	for _, id := range ids {
		w.Bind(fsm.DeviceKey(id), "west", "w1")
	}
	w.Write(&fsm.AdvanceDay{})
	return w
}

func (w *testGateway) seenOn(id string) fsm.Day {
	w.t.Helper()
	d, ok := w.Device(fsm.DeviceKey(id))
	if !ok {
		w.t.Fatalf("no record of %s", id)
	}
	return d.Seen
}

func (w *testGateway) seenResults(result string) int {
	return int(w.metric("turnout_seen_total", "result", result))
}

// TestSeenAtConnect confirms a binding at the first CONNECT of a day, and not again on that day. The record's version stays.
func TestSeenAtConnect(t *testing.T) {
	w := aged(t, "a", "b")
	before, _ := w.Device("a")
	w.visitAll("a")
	eventually(t, "the confirmation", func() bool { return w.seenResults(seenConfirmed) == 1 })
	after, _ := w.Device("a")
	if after.Version != before.Version || after.Seen != 1 || w.seenOn("b") != 0 {
		t.Errorf("version %d → %d; b seen on day %d", before.Version, after.Version, w.seenOn("b"))
	}
	confirmed := w.seenResults(seenConfirmed)
	w.visitAll("a", "a", "new") // new is bound today, so nothing is confirmed
	eventually(t, "the new one", func() bool { return w.bindings(bindingCreated) == 1 })
	w.visitAll("new", "b")
	eventually(t, "b", func() bool { return w.seenResults(seenConfirmed) == 2 })
	if n := w.seenResults(seenUnchanged); n != 0 || confirmed != 1 {
		t.Errorf("%d confirmed, %d in vain", confirmed, n)
	}
	if w.seenOn("new") != 1 {
		t.Errorf("new seen on day %d", w.seenOn("new"))
	}
}

// TestLiveSessionsAreConfirmedDaily keeps sessions over two days: each is confirmed once on each, without a CONNECT.
func TestLiveSessionsAreConfirmedDaily(t *testing.T) {
	tb := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	b := newBroker(t, "w1")
	tb.AddCluster("west", 1, b.change())
	tb.Write(&fsm.PutSettings{Unknown: &fsm.Policy{Kind: fsm.PolicyCluster, Cluster: "west"}})
	w := newTestGatewayWindow(t, tb, time.Millisecond)
	const n = 20
	ids := numbered("d", n)
	for _, id := range ids {
		w.connect(packet3(id), accept3)
	}
	w.connect(packet3(""), accept3) // without a key, and so without a record
	eventually(t, "the bindings", func() bool { return w.bindings(bindingCreated) == n && w.gw.Sessions() == n+1 })
	for day := fsm.Day(1); day <= 2; day++ {
		w.Write(&fsm.AdvanceDay{From: day - 1})
		for _, id := range ids {
			eventually(t, fmt.Sprintf("%s on day %d", id, day), func() bool { return w.seenOn(id) == day })
		}
	}
	eventually(t, "all counted", func() bool { return w.seenResults(seenConfirmed)+w.seenResults(seenUnchanged) >= 2*n })
	if got, twice := w.seenResults(seenConfirmed), w.seenResults(seenUnchanged); got != 2*n || twice != 0 {
		t.Errorf("%d confirmed, want %d; %d for nothing", got, 2*n, twice)
	}
}

// newWorldWindow is newWorld with another time for the walk over the live sessions.
func newTestGatewayWindow(t *testing.T, tb *tables.Tables, window time.Duration) *testGateway {
	return newTestGatewayWith(t, tb, testConfig(), func(g *Gateway) { g.seen.window = window })
}

// TestWalkKeepsItsTime walks over few sessions among the places of many that are gone: it takes its window and no longer.
func TestWalkKeepsItsTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tb := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
		w := newSeenWriter(tb.Tables, session.NewTable(func(*session.Session, relay.Stats, *session.Ending) {}), tb, discardLog(), nil)
		var all []*session.Session
		for _, key := range numbered("d", 1500) {
			s := w.sessions.Adopt(session.Info{Key: fsm.DeviceKey(key)}, relay.Pair{})
			all = append(all, s)
		}
		for _, s := range all[10:] {
			s.SessionEnded(nil, relay.Stats{})
		}
		begin := time.Now()
		w.walk(t.Context(), tb.Topology().Day)
		if took := time.Since(begin); took > seenWindow || took < seenWindow/4 {
			t.Errorf("a walk of %s over %d places, want at most %s", took, w.sessions.Len(), seenWindow)
		}
	})
}
