package api_test

import (
	"context"
	"testing"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/test/harness/await"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

func TestNewClusterWaitsForDiscovery(t *testing.T) {
	g := newRig(t, func(o *api.Options) { o.DiscoveryWait = time.Hour })
	c := g.client(t, "")
	spec := client.ClusterSpec{Driver: "static", Addresses: map[string]string{"a": "127.0.0.1:1"}}
	for name, result := range map[fsm.ClusterName]fsm.Command{
		"found":   &fsm.UpdateNodes{Cluster: "found", Upsert: []fsm.NodeChange{tables.Up("a", "127.0.0.1:1")}},
		"applied": &fsm.UpdateNodes{Cluster: "applied", Upsert: []fsm.NodeChange{tables.Up("a", "127.0.0.1:2")}},
		"failed":  &fsm.NoteDiscovery{Cluster: "failed", Trouble: "polls fail"},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		t.Cleanup(cancel)
		answered := make(chan error, 1)
		go func() {
			if name == "applied" {
				_, err := fleetRig{g, t}.applyText(`clusters: {applied: {addresses: {a: "127.0.0.1:2"}}}`, client.ApplyOptions{})
				answered <- err
				return
			}
			_, err := c.PutCluster(ctx, string(name), spec, client.WriteOptions{})
			answered <- err
		}()
		await.True(t, "the cluster", func() bool { return g.tables.Topology().Cluster(name) != nil })
		select {
		case err := <-answered:
			t.Fatalf("%s: answered before discovery, with error %v", name, err)
		case <-time.After(50 * time.Millisecond):
		}
		if g.must(t, result); <-answered != nil {
			t.Errorf("%s: no answer after discovery", name)
		}
	}
}

func TestChangeOfStaticNodesWaitsForDiscovery(t *testing.T) {
	g := newRig(t, func(o *api.Options) { o.DiscoveryWait = time.Hour })
	c := g.client(t, "")
	const one, two = "127.0.0.1:1", "127.0.0.1:2"
	for _, step := range []struct {
		addresses map[string]string
		result    fsm.UpdateNodes
	}{
		{map[string]string{"a": one}, fsm.UpdateNodes{Upsert: []fsm.NodeChange{tables.Up("a", one)}}},
		{map[string]string{"a": one, "b": two}, fsm.UpdateNodes{Upsert: []fsm.NodeChange{tables.Up("b", two)}}},
		{map[string]string{"b": two}, fsm.UpdateNodes{Remove: []fsm.NodeName{"a"}}},
		{map[string]string{"b": one}, fsm.UpdateNodes{Upsert: []fsm.NodeChange{tables.Up("b", one)}}},
	} {
		answered, before := make(chan error, 1), g.tables.Topology()
		go func() {
			spec := client.ClusterSpec{Driver: "static", Addresses: step.addresses}
			_, err := c.PutCluster(t.Context(), "listed", spec, client.WriteOptions{})
			answered <- err
		}()
		await.True(t, "the settings", func() bool { return g.tables.Topology().Index != before.Index })
		select {
		case err := <-answered:
			t.Fatalf("%v: answered before discovery, with error %v", step.addresses, err)
		case <-time.After(50 * time.Millisecond):
		}
		step.result.Cluster = "listed"
		if g.must(t, &step.result); <-answered != nil {
			t.Errorf("%v: no answer after discovery", step.addresses)
		}
	}
}
