package main

import (
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
)

func TestApplicationVerbs(t *testing.T) {
	billing := client.Application{
		ID: "a1", ClientID: "billing", User: "backend", Listener: "apps", State: "connected", Persistent: true,
		Connection: &client.ApplicationConnection{Gateway: "gw-2", Protocol: "5.0", Since: time.Unix(1e9, 0), Received: 7},
		LegCount:   2, MissingLegs: 1, Problem: "east: down", Filters: []string{"devices/+/up", "odd\x1b"},
		Legs: []client.ApplicationLeg{{Name: "east", Problem: "down"}, {Name: "west", Connected: true, Subscribed: true}},
	}
	twin := client.Application{ID: "b2", ClientID: "billing", Listener: "apps", State: "away"}
	hub := client.Application{
		ID: "c3", ClientID: "hub", Listener: "apps", State: "away", FilterCount: 20_000, Filters: []string{"a"},
		Failures: []client.ApplicationFailure{
			{Outcome: "dropped", Reason: "other_topic", Count: 1, Last: time.Unix(1e9, 0), Detail: "b", Remedy: "--other-topics"},
			{Outcome: "refused", Reason: "other_topic", Count: 2, Last: time.Unix(1e9, 0), Detail: "c", Remedy: "--other-topics"},
		},
	}
	var all strings.Builder
	for _, line := range []string{
		"application list", "application show billing", "application show a1", "application remove b2",
		"application remove nobody", "move resume 7 --force", "settings set --other-topics west",
		"settings set --device-topics default --other-topics cluster:west", "application show hub",
		"application show hub --all-filters",
	} {
		g := newGateway(t, map[string][]answer{
			"GET /v1/applications":    ok(client.ApplicationList{Items: []client.Application{billing, twin, hub}}),
			"GET /v1/applications/a1": ok(billing), "DELETE /v1/applications/b2": ok(written),
			"POST /v1/moves/7/resume": ok(written), "PATCH /v1/settings": ok(written),
			"GET /v1/applications/c3": ok(hub),
			"GET /v1/applications/c3/filters": append(
				ok(client.FilterList{Items: []string{"a"}, NextCursor: "a"}), ok(client.FilterList{Items: []string{"b"}})...),
		})
		args := strings.Fields(line)
		all.WriteString(transcript(g, args, run(t, []string{"TURNOUT_URL=" + g.URL}, "", args...)))
	}
	golden(t, "applications", all.String())
}
