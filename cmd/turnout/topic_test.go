package main

import (
	"strings"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
)

func TestTopicVerbs(t *testing.T) {
	const path = "/v1/shared-topics/groups%2F%23"
	state := func(state string) []answer { return ok(client.SharedTopic{Filter: "groups/#", State: state}) }
	degraded := client.SharedTopic{
		Filter: "groups/#", Clusters: []string{"*"}, State: "degraded", Gateway: "gw-2",
		Members: []client.SharedTopicMember{
			{Name: "east", Problem: "connection refused", Missed: 3, Loss: "it was down", LossTime: new(time.Unix(1e9, 0))},
			{Name: "west/w1", Connected: true, Received: 7, Sent: 2, Warning: "odd\x1b"},
		},
	}
	var all strings.Builder
	for _, c := range []struct {
		line   string
		states []answer
	}{
		{"topic share groups/#", append(state("starting"), state("running")...)},
		{"topic share groups/# --clusters west,east --credential file:/run/share --wait all", ok(degraded)},
		{"topic share groups/# --credential= -o json", state("running")},
		{"topic share groups/# --dry-run", nil},
		{"topic share groups/# --clusters=", nil},
		{"topic list", nil},
		{"topic show groups/#", ok(degraded)},
		{"topic unshare groups/#", nil},
	} {
		g := newGateway(t, map[string][]answer{
			"GET /v1/shared-topics": ok(client.SharedTopicList{Items: []client.SharedTopic{degraded}}),
			"PUT " + path:           ok(client.ShareResult{WriteResult: written, Clusters: []string{"east", "west"}, Brokers: 2}),
			"GET " + path:           c.states, "DELETE " + path: ok(written),
		})
		args := strings.Fields(c.line)
		all.WriteString(transcript(g, args, run(t, []string{"TURNOUT_URL=" + g.URL}, "", args...)))
	}
	golden(t, "topics", all.String())
}

func TestHasIndependentNodes(t *testing.T) {
	two, emqx := map[string]string{"a": "h:1", "b": "h:2"}, []string{"http://h:18083"}
	for name, c := range map[string]struct {
		spec client.ClusterSpec
		want bool
	}{
		"one node":          {client.ClusterSpec{Addresses: map[string]string{"a": "h:1"}, Sharing: "separate"}, false},
		"two nodes":         {client.ClusterSpec{Addresses: two}, true},
		"declared shared":   {client.ClusterSpec{Addresses: two, Sharing: "shared"}, false},
		"not sticky":        {client.ClusterSpec{Addresses: two, Sticky: new(false)}, false},
		"DNS":               {client.ClusterSpec{ManagementURLs: []string{"dns://h"}}, true},
		"management API":    {client.ClusterSpec{ManagementURLs: emqx, Addresses: two}, false},
		"declared separate": {client.ClusterSpec{ManagementURLs: emqx, Sharing: "separate"}, true},
	} {
		if got := hasIndependentNodes(&c.spec); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

// A changed --share takes effect and keeps what the operator has set.
func TestShareFlagAfterRestart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	g := startQuick(t, dir, "--auto-tls", "--broker", "127.0.0.1:11", "--broker", "127.0.0.1:12")
	g.next(t, g.stdout, `do not hear each other.*--share FILTER`)
	g.run("topic", "share", "narrow/#", "--clusters", "default", "--force")
	g.stop()

	g = startQuick(t, dir, "--broker", "127.0.0.1:11", "--share", "narrow/#", "--share", "a,b c", "--share", "#", "--share", "gone")
	g.next(t, g.stdout, `makes every broker carry all traffic`)
	g.run("topic", "unshare", "gone")
	g.stop()

	g = startQuick(t, dir, "--share", "narrow/#", "--share", "a,b c", "--share", "gone", "--share", "new/+")
	defer g.stop()
	out := g.run("topic", "list", "-o", "json")
	for text, want := range map[string]bool{`"default"`: true, `"a,b c"`: true, `"new/+"`: true, `"#"`: false, `"gone"`: false} {
		if strings.Contains(out, text) != want {
			t.Errorf("%s should be there: %v\n%s", text, want, out)
		}
	}
}
