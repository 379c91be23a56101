package main

import (
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
)

var deadBroker = client.FleetHealth{Verdict: client.VerdictUnhealthy, Problems: []client.HealthProblem{
	{Kind: "alarm", Alarm: "cluster_down", Text: "the cluster west has no usable node", Remedy: "Repair it.", CausedBy: new(1)},
	{Kind: "node", Cluster: "west", Node: "w1", Text: "connection refused", Remedy: "Start the node."},
}}

// makeAlarmHistory returns an answer with each state and each warning.
func makeAlarmHistory() client.AlarmHistory {
	start := time.Date(2026, 3, 1, 23, 50, 0, 0, time.UTC)
	item := func(p client.PastProblem, consequences ...client.PastProblem) client.AlarmHistoryItem {
		p.Start, p.LastSeen, p.SeenBy = start, start.Add(time.Minute), []string{"gw-1", "gw-2"}
		return client.AlarmHistoryItem{PastProblem: p, Consequences: consequences}
	}
	outage := item(client.PastProblem{
		Alarm: "cluster_down", Cause: "the cluster west has no usable node", State: "ended", End: start.Add(time.Hour), EndUnwatched: true,
	})
	return client.AlarmHistory{
		Items: []client.AlarmHistoryItem{
			item(client.PastProblem{Kind: "gateway", Gateway: "gw-3", Cause: "the gateway does not answer", State: "active"}),
			item(client.PastProblem{Alarm: "webhook", Gateway: "gw-3", Cause: "red\x1b[31m\nline", State: "unknown", Times: 12}),
			item(client.PastProblem{
				Kind: "node", Cluster: "west", Node: "w1", Cause: "connection refused", State: "ended", End: start.Add(time.Minute),
			}, outage.PastProblem),
		},
		More: true, Gaps: []client.Period{{From: start.Add(-time.Hour), To: start}}, DroppedUntil: start, Unsaved: []string{"gw-2"},
		Coverage: client.Coverage{Partial: true, Missing: []string{"1-3"}},
	}
}

func TestAlarmHistoryOfATimeWithoutARecord(t *testing.T) {
	from, to := time.Unix(0, 0).UTC(), time.Unix(120, 0).UTC()
	for gapEnd, want := range map[time.Time]string{
		to:                    "the gateways have no record of that time\n",
		from.Add(time.Minute): "no problem was recorded from 1970-01-01T00:00:00Z to 1970-01-01T00:02:00Z\n",
	} {
		h := client.AlarmHistory{From: from, To: to, Gaps: []client.Period{{From: from, To: gapEnd}}}
		if got := formatAlarmHistory(h); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
