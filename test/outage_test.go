package test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/test/harness"
)

// waitVerdict waits until every gateway reports this alarm about west, or none, and this state of its node.
func (w *world) waitVerdict(alarm, state string) {
	w.t.Helper()
	for _, g := range w.fleet.Gateways() {
		w.eventually(fmt.Sprintf("alarm %q and a node that is %s on %s", alarm, state, g.Name), func() (bool, string) {
			h, err := g.API().FleetHealth(w.ctx)
			nodes, _ := g.API().Nodes(w.ctx, "west")
			about := slices.DeleteFunc(h.Problems, func(p client.HealthProblem) bool { // the host may have a full disk
				return p.Cluster != "west" && !strings.Contains(p.Text, "west")
			})
			right := alarm == "" && len(about) == 0 ||
				alarm != "" && len(about) > 0 && about[0].Alarm == alarm && h.Verdict == client.VerdictUnhealthy
			return err == nil && right && len(nodes) == 1 && nodes[0].State == state, fmt.Sprint(about, nodes, err)
		})
	}
}

// waitOutageInHistory waits until every gateway lists the node of west as the cause of cluster_down.
func (w *world) waitOutageInHistory() {
	w.t.Helper()
	for _, g := range w.fleet.Gateways() {
		w.eventually("the outage in the history of "+g.Name, func() (bool, string) {
			h, err := g.API().AlarmHistory(w.ctx, client.AlarmHistoryQuery{At: "0s", Cluster: "west"})
			return slices.ContainsFunc(h.Items, func(x client.AlarmHistoryItem) bool {
				return x.Kind == "node" && x.State == client.ProblemActive &&
					slices.ContainsFunc(x.Consequences, func(c client.PastProblem) bool { return c.Alarm == "cluster_down" })
			}), fmt.Sprint(h, err)
		})
	}
}

// TestOutagesRaiseAlarms has a static broker refuse its devices, accept them, stop, and come back.
func TestOutagesRaiseAlarms(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 3, nil)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	cluster, err := harness.NewCluster(harness.ClusterOptions{Name: "west", Nodes: 1})
	must(err)
	t.Cleanup(func() { _ = cluster.Close() })
	must(cluster.Start())
	w.everywhereWritten("add west", func(c *client.Client) (client.WriteResult, error) {
		spec := client.ClusterSpec{Driver: "static", Addresses: cluster.Overrides(), PollSeconds: new(uint32(1))}
		return c.PutCluster(w.ctx, "west", spec, client.WriteOptions{WaitAll: true})
	})
	ids, broker := strings.Fields("a b c d e f"), cluster.Nodes()[0]
	for _, id := range ids {
		w.assign(id, "west")
	}
	connectAll := func(accepted bool) {
		for _, id := range ids {
			if _, err := w.connect(harness.DeviceOptions{ClientID: id, Version: 4, CleanStart: true}); (err == nil) != accepted {
				t.Fatalf("connect %s: %v", id, err)
			}
		}
	}
	w.waitVerdict("", "up")
	broker.Refuse(0x86)
	connectAll(false)
	w.waitVerdict("cluster_refusing", "up")
	broker.Refuse(0)
	connectAll(true)
	w.waitVerdict("", "up")
	must(broker.Stop())
	w.waitVerdict("cluster_down", "down")
	w.waitOutageInHistory()
	must(broker.Start())
	connectAll(true)
	w.waitVerdict("", "up")
}
