package fleet

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

func TestCountSessions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTown(t, "a", "b", "c")
		w.halls["a"].add("d1", "d1", 1, 1)
		w.halls["a"].add("d2", "d2", 2, 1)
		w.halls["b"].add("d3", "d3", 1, 1)
		w.halls["b"].add("d4", "d4", 9, 1) // a cluster that was removed
		w.halls["c"].add("d5", "d5", 1, 1)
		w.dead["c"] = nil // never answers
		begin := time.Now()
		got := w.of("a").CountSessions(t.Context())
		if d := time.Since(begin); d > countWait {
			t.Errorf("the count took %v", d)
		}
		want := client.SessionCounts{
			Sessions: 4,
			Gateways: []client.GatewaySessions{{ID: "a", Sessions: 2}, {ID: "b", Sessions: 2}},
			Nodes:    []client.NodeSessions{{Cluster: "one", Sessions: 2}, {Cluster: "two", Sessions: 1}}, // nodes of the hall are not in the tables
			Coverage: client.Coverage{Partial: true, Missing: []string{"c"}},
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("-want +got\n%s", diff)
		}
		sessions, counted := w.of("a").ClusterSessions(t.Context())
		if diff := cmp.Diff(map[fsm.ClusterID]int{1: 2, 2: 1, 9: 1}, sessions); diff != "" || counted != 2 {
			t.Errorf("%d gateways counted; -want +got\n%s", counted, diff)
		}
	})
}

func TestCountSessionsOnManyNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nodes = 5000
		w := newTown(t, "a")
		for i := range nodes {
			w.halls["a"].add("d", "d", fsm.ClusterID(1+i), 1)
		}
		if got := w.of("a").CountSessions(t.Context()); got.Partial || got.Sessions != nodes {
			t.Errorf("%d sessions, %+v", got.Sessions, got.Coverage)
		}
	})
}
