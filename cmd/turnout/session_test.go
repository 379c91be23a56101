package main

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
)

var (
	sessionA = client.Session{
		ID: "1-1.5f.2a", Key: "meter/0001", ClientID: "meter/0001", Cluster: "west", Node: &client.NodeRef{ID: 3, Name: "n1"}, Gateway: "1-1", GatewayName: "gw-1",
		Listener: "mqtt", Remote: "10.0.0.9:51000", Since: time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC), Protocol: "5.0", FromDevice: 100, ToDevice: 2000,
	}
	sessionB = client.Session{
		ID: "1-2.60.1", ClientID: "a\x1b[2J\tevil", Node: &client.NodeRef{ID: 9, Gone: true}, Gateway: "1-2",
		Listener: "mqtts", Since: time.Date(2026, 3, 1, 11, 0, 0, 0, time.UTC), Protocol: "3.1.1",
	}
	busiest = []client.RankedSession{
		{Session: sessionA, Traffic: 4200, TrafficToDevice: 4200}, {Session: sessionB, Traffic: 12.5, TrafficToDevice: 12.5},
	}
	partly = client.Coverage{Partial: true, Missing: []string{"1-3"}}
)

func TestConnectionIsAnAliasOfSession(t *testing.T) {
	list := func(noun string) string {
		g := newGateway(t, map[string][]answer{
			"GET /v1/sessions": ok(client.SessionPage{Items: []client.Session{sessionA}}),
		})
		r := run(t, []string{"TURNOUT_URL=" + g.URL}, "", noun, "list")
		if r.code != exitOK || !strings.Contains(r.stdout, sessionA.Key) {
			t.Fatalf("%s list: exit code %d, stdout %q, stderr %q", noun, r.code, r.stdout, r.stderr)
		}
		return r.stdout
	}
	if got, want := list("connection"), list("session"); got != want {
		t.Errorf("connection list prints %q, want %q", got, want)
	}
}

// TestSessionVerbs is TestVerbs for live sessions and the drain of a gateway.
func TestSessionVerbs(t *testing.T) {
	tests := []struct {
		name, args string
		answers    map[string][]answer
	}{
		{"session_list", "session list --cluster west --node n1 --gateway 1-1 --device meter/0001", map[string][]answer{
			"GET /v1/sessions": ok(client.SessionPage{Items: []client.Session{sessionA}}),
		}},
		{"session_list_all", "session list --all", map[string][]answer{"GET /v1/sessions": {
			{body: client.SessionPage{Items: []client.Session{sessionA}, NextCursor: "c1"}}, {body: client.SessionPage{NextCursor: "c2", Coverage: partly}},
			{body: client.SessionPage{Items: []client.Session{sessionB}, Coverage: partly}},
		}}},
		{"session_list_limit", "session list --limit 1", map[string][]answer{
			"GET /v1/sessions": ok(client.SessionPage{Items: []client.Session{sessionA}, NextCursor: "c1"}),
		}},
		{"session_list_json", "session list --limit 2 -o json", map[string][]answer{"GET /v1/sessions": {
			{body: client.SessionPage{Items: []client.Session{sessionA}, NextCursor: "c1", Coverage: partly}},
			{body: client.SessionPage{Items: []client.Session{sessionB}, NextCursor: "c2"}},
		}}},
		{"session_list_stuck", "session list --all", map[string][]answer{"GET /v1/sessions": ok(client.SessionPage{NextCursor: "c1"})}},
		{"session_top", "session top --cluster west --by out --window 5s", map[string][]answer{
			"GET /v1/sessions:top": ok(client.SessionRanking{
				Items: busiest, WindowSeconds: 5, Sessions: 9, Traffic: 5000, Outdated: []string{"1-4"},
				Coverage: client.Coverage{Partial: true, Missing: []string{"1-3", "1-4"}},
			}),
		}},
		{"session_top_total", "session top --total --limit 2", map[string][]answer{
			"GET /v1/sessions:top": ok(client.SessionRanking{Items: busiest, Sessions: 9, Traffic: 5000}),
		}},
		{"session_top_idle", "session top", map[string][]answer{
			"GET /v1/sessions:top": ok(client.SessionRanking{WindowSeconds: 2, Sessions: 9}),
		}},
		{"session_top_old", "session top", map[string][]answer{
			"GET /v1/sessions:top": refused(404, client.Problem{Code: client.CodeNotFound}),
		}},
		{"session_find", "session find meter/0001", map[string][]answer{
			"GET /v1/devices/meter%2F0001/session": ok(client.SessionPage{Items: []client.Session{sessionA}, Coverage: partly}),
		}},
		{"session_find_json", "session find meter/0001 -o json", map[string][]answer{
			"GET /v1/devices/meter%2F0001/session": ok(client.SessionPage{Items: []client.Session{sessionA}}),
		}},
		{"session_find_none", "session find d", map[string][]answer{"GET /v1/devices/d/session": ok(client.SessionPage{Items: []client.Session{}})}},
		{"session_find_unsure", "session find d", map[string][]answer{
			"GET /v1/devices/d/session": ok(client.SessionPage{Items: []client.Session{}, Coverage: partly}),
		}},
		{"session_close", "session close a/b --mode disconnect", map[string][]answer{
			"DELETE /v1/devices/a%2Fb/session": ok(client.ClosedSessions{Closed: 1}),
		}},
		{"session_close_id", "session close --id 1-1.5f.2a -o json", map[string][]answer{
			"DELETE /v1/sessions/1-1%2E5f%2E2a": ok(client.ClosedSessions{Closed: 1}),
		}},
		{"session_close_more", "session close shared", map[string][]answer{
			"DELETE /v1/devices/shared/session": ok(client.ClosedSessions{Closed: 1000, More: true, Coverage: partly}),
		}},
		{"session_close_partly", "session close d -o json", map[string][]answer{
			"DELETE /v1/devices/d/session": ok(client.ClosedSessions{Coverage: partly}),
		}},
		{"session_close_gone", "session close --id x", map[string][]answer{
			"DELETE /v1/sessions/x": refused(404, client.Problem{Code: client.CodeNotFound, Detail: "there is no such record"}),
		}},
		{"session_close_stopped", "session close d", map[string][]answer{
			"DELETE /v1/devices/d/session": refused(409, client.Problem{Code: client.CodeClosingStopped, Detail: "closing is stopped; to allow it again: turnout settings set --resume-closing"}),
		}},
		{"session_duplicates", "session duplicates", map[string][]answer{"POST /v1/sessions:close-duplicates": ok(client.Duplicates{
			Pairs: []client.Duplicate{{Newer: sessionA, Older: sessionB}}, DryRun: true, More: true, Coverage: partly,
		})}},
		{"session_duplicates_close", "session duplicates --close --mode disconnect --limit 5", map[string][]answer{"POST /v1/sessions:close-duplicates": ok(client.Duplicates{
			Pairs: []client.Duplicate{{Newer: sessionA, Older: sessionB, Closed: true}}, Closed: 1,
		})}},
		{"session_duplicates_partly", "session duplicates --close", map[string][]answer{"POST /v1/sessions:close-duplicates": ok(client.Duplicates{Coverage: partly})}},
		{"gateway_list_draining", "gateway list", map[string][]answer{"GET /v1/gateways": ok(client.GatewayList{Items: []client.Gateway{
			{ID: "1-2", Name: "gw-2", PeerAddress: "10.0.0.12:7400", Role: "voter", Liveness: "alive", Draining: true, Version: 4},
		}})}},
		{"gateway_drain", "gateway drain gw-2", map[string][]answer{
			"GET /v1/gateways": ok(gateways), "POST /v1/gateways/1-2/drain": {{status: 202, body: client.DrainResult{Gateway: "1-2", State: "draining"}}},
		}},
		{"gateway_drain_unreachable", "gateway drain gw-2", map[string][]answer{
			"GET /v1/gateways": ok(gateways), "POST /v1/gateways/1-2/drain": refused(503, client.Problem{Code: client.CodeUnreachable, Detail: "the gateway cannot be reached; nothing was done there"}, "Retry-After", "1"),
		}},
	}
	for _, tc := range tests {
		t.Run(tc.name, func(t *testing.T) {
			g := newGateway(t, tc.answers)
			args := strings.Fields(tc.args)
			golden(t, tc.name, transcript(g, args, run(t, []string{"TURNOUT_URL=" + g.URL}, "", args...)))
		})
	}
	for _, args := range []string{
		"session", "session find", "session close", "session close d --id x", "session close d --mode next_connect", "session list --limit 0", "session duplicates --limit 0", "gateway drain",
	} {
		g := newGateway(t, nil)
		if r := run(t, []string{"TURNOUT_URL=" + g.URL}, "", strings.Fields(args)...); r.code != exitUsage || len(g.asked) > 0 {
			t.Errorf("%s: exit code %d, stderr %q, asked %q", args, r.code, r.stderr, g.asked)
		}
	}
}

// TestServeDrains has a gateway told by the API to drain: it says so, is not ready, and its process ends well.
func TestServeDrains(t *testing.T) {
	file := writeFile(t, "turnout.yaml", keepOpen+"shutdown: {delay: 4m, timeout: 5m}\n")
	s := startServe(t, "--config", file, "--data-dir", t.TempDir())
	api := s.next(t, s.stdout, `api=(\S+) `)[1]
	environ := []string{"TURNOUT_URL=http://" + api}
	eventually(t, environ, "ready", "health", "--ready")
	eventually(t, environ, "gw-file", "gateway", "list")
	id := s.id(t, environ)
	for range 2 { // the second one changes nothing
		if r := run(t, environ, "", "gateway", "drain", id); r.code != exitOK || !strings.Contains(r.stdout, "draining") {
			t.Fatalf("exit code %d, stdout %q, stderr %q", r.code, r.stdout, r.stderr)
		}
	}
	if r := run(t, environ, "", "health", "--ready"); r.code != exitError || !strings.Contains(r.stderr+r.stdout, "draining") {
		t.Errorf("exit code %d, stdout %q, stderr %q", r.code, r.stdout, r.stderr)
	}
	eventually(t, environ, "alive, draining", "gateway", "list")
	s.next(t, s.stderr, `msg=stopping why=drain`)
	s.signals <- syscall.SIGTERM // as a service manager may send by then
	s.signals <- syscall.SIGTERM // which does not want to wait
	if code := s.wait(t); code != exitError {
		t.Errorf("exit code %d", code)
	}
	s.next(t, s.stderr, `second signal`)
}

// TestServeDrainEnds lets a drain come to its end.
func TestServeDrainEnds(t *testing.T) {
	file := writeFile(t, "turnout.yaml", keepOpen)
	s := startServe(t, "--config", file, "--data-dir", t.TempDir())
	environ := []string{"TURNOUT_URL=http://" + s.next(t, s.stdout, `api=(\S+) `)[1]}
	eventually(t, environ, "ready", "health", "--ready")
	eventually(t, environ, "gw-file", "gateway", "list")
	if r := run(t, environ, "", "gateway", "drain", s.id(t, environ)); r.code != exitOK {
		t.Fatalf("exit code %d, stderr %q", r.code, r.stderr)
	}
	if code := s.wait(t); code != exitOK {
		t.Errorf("exit code %d", code)
	}
}

// id returns the id of the gateway that answers.
func (s *server) id(t *testing.T, environ []string) string {
	t.Helper()
	fields := strings.Fields(run(t, environ, "", "status").stdout)
	for i, f := range fields {
		if f == "id" && i+1 < len(fields) {
			return fields[i+1]
		}
	}
	t.Fatalf("status without an id: %q", fields)
	return ""
}
