package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

var movesOfDevice = &client.DeviceMoves{
	Items: []client.DeviceMove{
		{Move: 7, Kind: "revert", From: "east", FromNode: "e1", To: "west", By: "ops", Started: time.Unix(1_900_000_000, 0)},
		{Move: 7, Kind: "move", From: "west", To: "east", ToNode: "e1"},
	},
	Incomplete: "what move 2 did to this device is not known, because a backup was restored since",
}

func TestChangeVerbs(t *testing.T) {
	at := time.Date(2030, 5, 1, 12, 0, 0, 0, time.UTC)
	page := client.ChangePage{Items: []client.Change{
		{ID: 90, Time: at.Add(time.Hour), By: "ops", From: "10.0.0.5", Operation: "import devices", Values: []client.ChangedValue{{Name: "cluster", Omitted: "various"}, {Name: "pin"}},
			Devices: &client.ChangedDevices{New: 999_000, Moved: 1000, First: "meter-000001", Last: "pump-9"}},
		{ID: 80, Time: at, By: "ops\x1b[2J", From: "10.0.0.5", Operation: "assign device", Device: "meter-17", Values: []client.ChangedValue{{Name: "cluster", Old: "west", New: "east"}, {Name: "pin", Old: "w1"}}},
		{ID: 70, Time: at, From: "127.0.0.1", Operation: "set cluster", Cluster: "west", MoreValues: 3, Values: []client.ChangedValue{{Name: "credential", Omitted: "secret"}, {Name: "weight", New: "2"}}},
		{ID: 60, Time: at, From: "127.0.0.1", Operation: "drain node", Cluster: "west", Node: "w1", Values: []client.ChangedValue{{Name: "draining", New: "true"}}},
	}}
	first, second := page, page
	first.Items, first.NextCursor, second.Items = page.Items[:2], "80", page.Items[2:]
	for _, tc := range []struct {
		name, args string
		answers    [][]answer
	}{
		{"change_list", "change list --since 12h --by ops --device meter-17 --cluster west", [][]answer{ok(page)}},
		{"change_list_incomplete", "change list --device d", [][]answer{ok(client.ChangePage{Incomplete: movesOfDevice.Incomplete})}},
		{"change_list_all", "change list --all", [][]answer{ok(first), ok(second)}},
		{"change_list_limit", "change list --limit 2 -o json", [][]answer{ok(first)}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			g := newGateway(t, map[string][]answer{"GET /v1/changes": slices.Concat(tc.answers...)})
			args := strings.Fields(tc.args)
			golden(t, tc.name, transcript(g, args, run(t, []string{"TURNOUT_URL=" + g.URL}, "", args...)))
		})
	}
}

// TestUsualSettings has the history of a new cluster for which only the nodes were given.
func TestUsualSettings(t *testing.T) {
	w := tables.New(t, fsm.Policy{Kind: fsm.PolicyRefuse})
	w.Write(&fsm.RaiseFeatures{Level: fsm.FeaturesSecond})
	spec := fsm.DefaultSpec()
	spec.ManagementURLs = []string{"http://127.0.0.1:18083"}
	for _, c := range []fsm.Command{&fsm.PutCluster{Name: "west", Spec: spec}, &fsm.RemoveCluster{Name: "west"}} {
		w.Write(&fsm.Recorded{Author: fsm.Author{Token: "ops", Millis: 1, Request: fmt.Sprintf("%T", c)}, Command: c})
	}
	var got []string
	for _, c := range w.Changes(0, 10) {
		j := api.ChangeJSON(&c)
		got = append(got, changedValues(&j))
	}
	want := []string{"management_urls: http://127.0.0.1:18083", "management_urls: http://127.0.0.1:18083 → none"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}
