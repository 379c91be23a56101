package main

import (
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
)

// TestConnectionVerbs is TestVerbs for what the gateways remember of devices.
func TestConnectionVerbs(t *testing.T) {
	at := time.Date(2030, 5, 1, 12, 0, 0, 0, time.UTC)
	refused := client.Connection{
		Event: "refused", Reason: "unavailable", Cause: "no node of the cluster could serve the device: w1: connection refused", Count: 7, First: at, Last: at.Add(time.Hour),
		Key: "meter", ClientID: "meter\x1b[2J", Username: "=bob", Remote: "192.0.2.1:5000", Listener: "mqtt", Protocol: "5.0", Cluster: "west", Gateway: "1-1", GatewayName: "gw-1",
	}
	served := refused
	served.Event, served.Reason, served.Cause, served.Count, served.Last, served.Node = "connected", "accepted", "", 1, at.Add(2*time.Hour), "w2"
	served.Attempts = []client.ConnectionAttempt{{Node: "w1", Reason: "dial", Cause: "connection refused"}}
	both := client.ConnectionList{Items: []client.Connection{served, refused}, Coverage: partly}
	route := client.Explanation{Key: "meter", Verdict: "refused", Reason: "no_node"}
	for _, tc := range []struct {
		name, args string
		answers    map[string][]answer
	}{
		{"device_log", "device log meter", map[string][]answer{"GET /v1/connections": ok(both)}},
		{"device_log_none", "device log meter", map[string][]answer{"GET /v1/connections": ok(client.ConnectionList{Items: []client.Connection{}})}},
		{"device_log_long", "device log " + strings.Repeat("m", 256) + "-cut", map[string][]answer{"GET /v1/connections": ok(both)}},
		{"device_log_json", "device log meter --limit 2 -o json", map[string][]answer{"GET /v1/connections": ok(both)}},
		{"device_route_refused_before", "device route meter", map[string][]answer{
			"GET /v1/devices/meter/route": ok(route), "GET /v1/connections": ok(client.ConnectionList{Items: []client.Connection{refused}}),
		}},
		{"device_route_served_since", "device route meter", map[string][]answer{
			"GET /v1/devices/meter/route": ok(route), "GET /v1/connections": append(ok(client.ConnectionList{Items: []client.Connection{refused}}), ok(client.ConnectionList{Items: []client.Connection{served}})...),
		}},
		{"refusal_list", "refusal list --since 12h --reason unavailable --client-id c --username u --source 192.0.2.0/24 --cluster west --limit 1", map[string][]answer{
			"GET /v1/connections": ok(client.ConnectionList{Items: []client.Connection{refused}, More: true}),
		}},
		{"refusal_list_by", "refusal list --by client-id", map[string][]answer{"GET /v1/connections:count": ok(client.ConnectionCounts{
			By: "client_id", Groups: []client.ConnectionGroup{{Value: "meter", Count: 1200, Devices: 1, Last: at}}, Coverage: partly,
		})}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			g := newGateway(t, tc.answers)
			args := strings.Fields(tc.args)
			golden(t, tc.name, transcript(g, args, run(t, []string{"TURNOUT_URL=" + g.URL}, "", args...)))
		})
	}
}
