package problems

import (
	"cmp"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
)

func TestMarkConsequences(t *testing.T) {
	const none, west, east, gateway = -1, 0, 1, 2
	for _, tc := range []struct {
		alarm, text string
		want        int
	}{
		{"cluster_down", "the cluster west has no usable node; not all gateways answered", west},
		{"cluster_down", "the cluster west has no usable node; the cluster empty has no usable node", none},
		{"standby", "no node of the cluster west answered, so its devices go to east", west},
		{"sessions_lost", "the cluster east lost most of its sessions without an order: 1 left", east},
		{"sessions_lost", "the cluster east lost most of its connections unexpectedly: 1 left", east},
		{"cluster_refusing", "the cluster east refuses most of its known devices", none},
		{"cluster_refusing", "the cluster west refuses most of its known devices", west},
		{"application_leg", `application "a" misses west: refused; retrying (1 of 2 legs missing)`, west},
		{"application_leg", `application "a" misses east/10.0.0.1:1883: refused`, east},
		{"application_leg", `application "a" misses east/e2: not authorized`, none},
		{"application_leg", `application "a" misses east: not authorized`, none},
		{"application_leg", `application "\" misses west: ; " misses north: refused`, none},
		{"application_refused", `application "a" has 2 refused, last: publish to "t": broker west/w1: x (repair the broker)`, west},
		{"application_refused", `application "a" has 2 refused, last: broker west/w1: not authorized (allow it)`, none},
		{"application_dropped", `application "a" has 1 dropped, last: broker west is not connected (repair the broker)`, west},
		{"application_dropped", `application "a" has 1 dropped, last: broker west: x (repair the broker); application "b" has 1`, none},
		{"shared_topic_member", `"all/#" at west/w1: refused`, west},
		{"shared_topic_loss", `"all/#": west missed a message`, west},
		{"voter_lost", "no answer from gw-1, and no other gateway can take the vote", gateway},
		{"voter_lost", "no answer from gw-10, and no other gateway can take the vote", none},
		{"disk_full", "the cluster west is not the cause", none},
		{"cluster_down", "words of a later release", none},
	} {
		list := []client.HealthProblem{
			{Kind: "node", Cluster: "west", Node: "w1"},
			{Kind: "node", Cluster: "east", Node: "10.0.0.1:1883"},
			{Kind: "gateway", Gateways: []string{"gw-1"}},
			{Kind: "alarm", Alarm: "cluster_down", Text: "the cluster west has no usable node"},
			{Kind: "alarm", Alarm: tc.alarm, Text: tc.text},
		}
		MarkConsequences(list)
		if got := *cmp.Or(list[4].CausedBy, new(none)); got != tc.want {
			t.Errorf("%s: %s: caused by %d, want %d", tc.alarm, tc.text, got, tc.want)
		}
	}
}
