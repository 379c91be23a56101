package main

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
)

// left are the answers to repeated counts of the sessions on a node.
func left(numbers ...int) (out []answer) {
	for _, n := range numbers {
		out = append(out, answer{body: client.SessionCounts{Nodes: []client.NodeSessions{{Cluster: "west", Node: "w2", Sessions: n}, {Cluster: "west", Node: "w1", Sessions: 9}}}})
	}
	return out
}

func TestDrain(t *testing.T) {
	order := &client.CloseOrder{Mode: "disconnect", PerSecond: 50}
	draining := client.Node{Name: "w2", ID: 2, State: "up", Draining: true, Close: order}
	alone := draining
	alone.Held = "no other node of the cluster is up"
	ended := draining
	ended.Draining = false
	const node = "GET /v1/clusters/west/nodes/w2"
	pinned := client.SessionPage{Items: []client.Session{{Key: "pump\x1b7"}}}
	for _, tc := range []struct {
		name, args string
		node       []answer
		counts     []answer
	}{
		{"drain_follow", "--close disconnect --rate 50 --follow", append(ok(alone), append(refused(503, client.Problem{Code: "no_leader", Detail: "no leader"}), ok(draining)...)...), left(40, 20, 0)},
		{"drain_follow_json", "--follow -o json", ok(draining), left(0)},
		{"drain_held", "--close close", ok(alone), left(3)},
		{"drain_pinned", "--close close --follow", ok(draining), left(3, 1)},
		{"drain_ended", "--follow", append(ok(draining), ok(ended)...), left(3)},
		{"drain_gone", "--follow", refused(404, client.Problem{Code: "not_found", Detail: "no such node in this cluster"}), left(3)},
		{"drain_rate_0", "--close close --rate 0", nil, nil},
		{"drain_rate_alone", "--rate 5", nil, nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			g := newGateway(t, map[string][]answer{
				"PATCH /v1/clusters/west/nodes/w2": ok(written), node: tc.node, "GET /v1/sessions:count": tc.counts,
				"GET /v1/sessions": ok(pinned), "GET /v1/devices/pump%1B7": ok(client.Device{Key: "pump\x1b7", Pin: &client.NodeRef{ID: 2, Name: "w2"}}),
			})
			args := append(strings.Fields("cluster node drain west w2"), strings.Fields(tc.args)...)
			golden(t, tc.name, transcript(g, args, run(t, []string{"TURNOUT_URL=" + g.URL}, "", args...)))
		})
	}
}

var sessionsWait = client.StopCheck{Findings: []client.Finding{{
	Kind: "sessions_waiting", Severity: client.SeverityLoss, Count: 7, Examples: []string{"meter-1", "pump\x1b7"},
	Message: "the sessions of 7 devices wait there", Remedy: "wait for them",
}}}

// TestSafeToStop shows the answer in each verb that gives it. Only the gateway's yes is a yes.
func TestSafeToStop(t *testing.T) {
	safe := ok(client.StopCheck{Safe: true, Findings: []client.Finding{}})
	pinned := client.StopCheck{Findings: []client.Finding{
		{Severity: client.SeverityWarning, Message: "1 device is pinned"},
	}}
	noLeader := refused(503, client.Problem{Code: "no_leader", Detail: "no leader"})
	var all strings.Builder
	for _, state := range []struct {
		name    string
		answers []answer
	}{
		{"safe", safe},
		{"sessions wait", ok(sessionsWait)},
		{"safe a moment later", slices.Concat(ok(sessionsWait), noLeader, safe)},
		{"only a pin holds", append(ok(pinned), safe...)},
		{"no leader", noLeader},
		{"older gateway", refused(404, client.Problem{Code: "not_found", Detail: "there is no such path"})},
	} {
		fmt.Fprintf(&all, "# %s\n", state.name)
		for _, line := range []string{
			"node drain west w2 --follow", "node show west w2", "node show west w2 --check -o json", "show west --check",
		} {
			node := client.Node{Name: "w2", ID: 2, State: "up", Draining: true}
			g := newGateway(t, map[string][]answer{
				"PATCH /v1/clusters/west/nodes/w2": ok(written), "GET /v1/clusters/west/nodes/w2": ok(node),
				"GET /v1/clusters/west":                     ok(client.Cluster{Name: "west"}),
				"GET /v1/clusters/west/nodes":               ok(client.NodeList{}),
				"GET /v1/clusters/west/stop-check":          state.answers,
				"GET /v1/clusters/west/nodes/w2/stop-check": state.answers,
			})
			args := strings.Fields("cluster " + line)
			r := run(t, []string{"TURNOUT_URL=" + g.URL}, "", args...)
			g.asked = nil
			all.WriteString(transcript(g, args, r))
		}
	}
	golden(t, "safe_to_stop", all.String())
}

func TestClusterShowSurvivesSilentStopCheck(t *testing.T) {
	g := newGateway(t, map[string][]answer{"GET /v1/clusters/west": ok(west), "GET /v1/clusters/west/nodes": ok(nodes)})
	silent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/stop-check") {
			<-r.Context().Done()
			return
		}
		g.ServeHTTP(w, r)
	}))
	defer silent.Close()
	r := run(t, nil, "", "cluster", "show", "west", "--url", silent.URL, "--timeout", "1s")
	const want = "safe to stop: unknown; the gateway did not answer in time; --check"
	if r.code != exitOK || !strings.Contains(r.stdout, want) || !strings.Contains(r.stdout, "emqx@10.20.0.1") {
		t.Errorf("%+v", r)
	}
}

// TestProgressOnATerminal keeps one line that never wraps.
func TestProgressOnATerminal(t *testing.T) {
	var out bytes.Buffer
	p := (&app{stderr: &out, columns: 40}).newProgress("move show")
	p.show(1, 3, "1 of 3", "")
	p.show(3, 3, "ü 3 of 3\x1b[2J", "waits")
	p.end()
	p.end()
	const want = "\r████████░░░░░░░░░░░░░░░░  33 % 1 of 3\x1b[K\r████████████████████████ 100 % ü 3 of …\x1b[K\n"
	if out.String() != want {
		t.Errorf("%q", out.String())
	}
}
