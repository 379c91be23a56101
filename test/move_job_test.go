package test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// pumps records devices in a cluster and connects the first ones, over all gateways in turn.
func (w *world) pumps(cluster string, records, connected int) (live []*restless) {
	w.t.Helper()
	var lines strings.Builder
	for i := range records {
		fmt.Fprintf(&lines, "{\"key\":\"pump-%03d\",\"cluster\":%q}\n", i, cluster)
	}
	w.importDevices(lines.String())
	for i := range connected {
		live = append(live, w.restless(fmt.Sprintf("pump-%03d", i), []byte{4, 5}[i%2], w.fleet.Gateways()[i%len(w.fleet.Gateways())]))
	}
	return live
}

// plan asks for the plan of a move until every gateway has said in time which devices it has.
func (w *world) plan(from *client.Client, spec client.MoveSpec) (plan client.MovePlan) {
	w.t.Helper()
	w.eventually("a whole plan", func() (bool, string) {
		var err error
		plan, err = from.PlanMove(w.ctx, spec)
		return err == nil && !plan.Partial, fmt.Sprintf("%+v, %v", plan, err)
	})
	return plan
}

// moveEnds waits until a move is in a state.
func (w *world) moveEnds(id uint64, state string) (m client.Move) {
	w.t.Helper()
	w.eventually("the move to be "+state, func() (bool, string) {
		var err error
		m, err = w.operator().Move(w.ctx, id)
		return err == nil && m.State == state, fmt.Sprintf("%s %s %+v, %v", m.State, m.Reason, m.Progress, err)
	})
	return m
}

// TestMoveAndRevert moves 150 devices to another cluster, 100 of them connected, and back. The brokers' records are the proof: each connected device was
// disconnected once and without its will, and arrived. A device that an operator changed meanwhile stays.
func TestMoveAndRevert(t *testing.T) {
	t.Parallel()
	const records, connected = 150, 100
	w := newWorld(t, 3, nil)
	w.raised()
	west, east := w.addSite("west", 2, nil), w.addSite("east", 2, nil)
	mourners := []*mourner{w.mourner(west), w.mourner(east)}
	live := w.pumps("west", records, connected)
	w.assign("valve-1", "west")
	spec := client.MoveSpec{From: "west", To: "east", Pattern: "pump-*", Rate: 50}

	if plan := w.plan(w.operator(), spec); plan.Devices != records || plan.Connected != connected || plan.Seconds != 7 || plan.NodesUp != 2 {
		t.Errorf("plan: %+v", plan)
	}
	if moves, err := w.operator().Moves(w.ctx); err != nil || len(moves.Items) != 0 || len(west.events(harness.EventDisconnect, "")) > 0 {
		t.Fatalf("the dry run did something: %+v, %v", moves, err)
	}

	res, err := w.operator().StartMove(w.ctx, spec, client.WriteOptions{})
	if err != nil || res.Move == nil {
		t.Fatalf("start: %+v, %v", res, err)
	}
	id := res.Move.ID
	if _, err := w.operator().StartMove(w.ctx, client.MoveSpec{From: "west", To: "east"}, client.WriteOptions{}); err == nil || !strings.Contains(err.Error(), fmt.Sprintf("move %d", id)) {
		t.Errorf("a second move of the same devices: %v", err)
	}
	m := w.moveEnds(id, "done")
	if p := m.Progress; p.Total != records || p.Moved != records || p.Live != connected || p.Arrived != connected || p.Missing+p.Skipped != 0 {
		t.Errorf("progress: %+v", p)
	}
	w.disconnectedOnce(live, west, east, nil)

	stays := live[0].id
	w.assign(stays, "east") // an operator's word counts more than the move
	if _, err := w.operator().ChangeMove(w.ctx, id, "revert", client.WriteOptions{IfMatch: m.Version}); err != nil {
		t.Fatal(err)
	}
	w.moveEnds(id, "reverted")
	w.eventually("all devices back in west", func() (bool, string) {
		in := west.connected("pump-")
		return in == connected-1, fmt.Sprint(in)
	})
	w.disconnectedOnce(live[1:], east, west, live[1:])
	if ends := east.events(harness.EventDisconnect, stays); len(ends) > 0 {
		t.Errorf("the revert closed a device that somebody has changed: %+v", ends)
	}
	for i := range records {
		d, err := w.operator().Device(w.ctx, fmt.Sprintf("pump-%03d", i))
		if want := map[bool]string{true: "east", false: "west"}[d.Key == stays]; err != nil || d.Cluster != want {
			t.Errorf("%s is recorded in %q, want %q; %v", d.Key, d.Cluster, want, err)
		}
	}
	if d, err := w.operator().Device(w.ctx, "valve-1"); err != nil || d.Cluster != "west" {
		t.Errorf("a device that does not match: %+v, %v", d, err)
	}
	for _, one := range mourners {
		if heard := one.heard(); len(heard) > 0 {
			t.Errorf("wills of %v", heard)
		}
	}
}

// disconnectedOnce checks that each device left a cluster once, by a DISCONNECT, and connected to the other one once; those in again did so before, too.
func (w *world) disconnectedOnce(devices []*restless, left, reached *site, again []*restless) {
	w.t.Helper()
	for _, r := range devices {
		want := 1
		if slices.Contains(again, r) {
			want = 2
		}
		w.ended(left, r.id, 1) // its broker may hear of it behind the device's arrival
		ends, came := left.events(harness.EventDisconnect, r.id), reached.events(harness.EventConnect, r.id)
		if len(ends) != 1 || !ends[0].Graceful || len(came) != want {
			w.t.Errorf("%s: %d ends in %s and %d CONNECTs in %s, want 1 and %d: %+v", r.id, len(ends), left.name, len(came), reached.name, want, ends)
		}
	}
}

// TestMoveStopsItself has a target that refuses a tenth of the devices. The move stops long before its end, says why and who is missing, and returns all of them.
func TestMoveStopsItself(t *testing.T) {
	t.Parallel()
	const number = 400
	w := newWorld(t, 1, nil)
	w.raised()
	west, east := w.addSite("west", 1, nil), w.addSite("east", 1, nil)
	unwanted := func(id string) bool { return strings.HasSuffix(id, "7") }
	east.cluster.Nodes()[0].RefuseSome(0x87, unwanted)
	w.pumps("west", number, number)

	res, err := w.operator().StartMove(w.ctx, client.MoveSpec{From: "west", To: "east", Rate: 25, Arrive: 20}, client.WriteOptions{})
	if err != nil {
		t.Fatal(err)
	}
	m := w.moveEnds(res.Move.ID, "stopped")
	if p := m.Progress; p.Moved >= number || p.Missing < 20 || !strings.Contains(m.Reason, "did not arrive at cluster east") {
		t.Errorf("stopped: %+v", m)
	}
	lost, err := w.operator().MissingDevices(w.ctx, m.ID, 1000)
	if err != nil || len(lost.Items) != m.Progress.Missing {
		t.Errorf("missing devices: %+v, %v, want %d", lost, err, m.Progress.Missing)
	}
	for _, d := range lost.Items {
		if !unwanted(d.Key) || d.Last == "" {
			t.Errorf("missing: %+v", d)
		}
	}
	w.eventually("the alarm", func() (bool, string) {
		s, err := w.operator().Status(w.ctx)
		return err == nil && slices.ContainsFunc(s.Alarms, func(a client.Alarm) bool { return strings.Contains(a.Text, "did not arrive") }), fmt.Sprintf("%+v, %v", s.Alarms, err)
	})
	if _, err := w.operator().ChangeMove(w.ctx, m.ID, "revert", client.WriteOptions{}); err != nil {
		t.Fatal(err)
	}
	w.moveEnds(m.ID, "reverted")
	w.eventually("all devices back in west", func() (bool, string) {
		n := west.connected("pump-")
		return n == number, fmt.Sprint(n)
	})
}
