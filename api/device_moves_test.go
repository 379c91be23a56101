package api_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

func TestHistoryNamesTheMovesOfADevice(t *testing.T) {
	g := newRig(t, withTokens(t))
	g.must(t, &fsm.RaiseFeatures{Level: fsm.Level7})
	g.west(t)
	g.must(t, &fsm.PutCluster{Name: "east", Spec: g.tables.Topology().Cluster("west").Spec})
	g.must(t, &fsm.UpdateNodes{Cluster: "east", Upsert: []fsm.NodeChange{{Name: "w1", Address: "10.0.0.3:1883", State: fsm.NodeUp}}})
	ctx, c := t.Context(), g.client(t, adminToken)
	for _, key := range []string{"moved", "stays"} {
		if _, err := c.PutDevice(ctx, key, client.DevicePut{Cluster: "west"}, client.WriteOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	spec := fsm.MoveSpec{From: "west", To: "east", Rate: 1, Arrive: 1}
	run := func(token string, cmd fsm.Command) {
		g.must(t, fsm.Record(fsm.Author{Token: token, Millis: 1000}, cmd))
		g.must(t, &fsm.MoveDevices{Move: 1, To: "z", Keys: []fsm.DeviceKey{"moved"}, Live: []byte{0}})
	}
	run("ann", &fsm.StartMove{Spec: spec, Total: 1})
	run("bob", &fsm.ChangeMove{Move: 1, Action: fsm.MoveRevert})
	want := func(q client.ChangeQuery, incomplete string, want ...string) {
		t.Helper()
		var got []string
		for q.Limit = 1; len(got) == 0 || q.Cursor != ""; {
			page, err := c.ChangePage(ctx, q)
			if err != nil || len(page.Items) != 1 || page.Incomplete != incomplete {
				t.Fatalf("%+v: %+v, %v", q, page, err)
			}
			item := page.Items[0]
			got = append(got, fmt.Sprint(item.Operation, item.Name, " ", item.Values[0].Old, ">", item.Values[0].New))
			q.Cursor = page.NextCursor
		}
		if !slices.Equal(got, want) {
			t.Errorf("%+v: %q, want %q", q, got, want)
		}
	}
	const assigned, there, back = "assign device >west", "start move1 west>east", "revert move1 east>west"
	want(client.ChangeQuery{Device: "moved"}, "", back, there, assigned)
	want(client.ChangeQuery{Device: "moved", Cluster: "east"}, "", back, there)
	want(client.ChangeQuery{Device: "moved", By: "ann"}, "", there)
	want(client.ChangeQuery{Device: "stays"}, "", assigned)

	d, err := c.Device(ctx, "moved")
	if err != nil || d.Moves == nil || len(d.Moves.Items) != 2 {
		t.Fatalf("%+v, %v", d, err)
	}
	if m := d.Moves.Items[0]; m.Kind != "revert" || m.Move != 1 || m.From != "east" || m.By != "bob" || m.Started.Unix() != 1 {
		t.Errorf("the latest move: %+v", m)
	}
	if e, err := c.Explain(ctx, "moved", client.ExplainQuery{}); err != nil || e.Moves == nil || !slices.Equal(e.Moves.Items, d.Moves.Items) {
		t.Errorf("the route: %+v, %v", e, err)
	}
	if d, err := c.Device(ctx, "stays"); err != nil || d.Moves != nil {
		t.Errorf("%+v, %v", d.Moves, err)
	}

	if _, err := c.DeleteDevice(ctx, "moved", client.WriteOptions{}); err != nil {
		t.Fatal(err)
	}
	want(client.ChangeQuery{Device: "moved"},
		"what move 1 did to this device is not known, because its record may have been removed since",
		"remove device west>", assigned)
}
