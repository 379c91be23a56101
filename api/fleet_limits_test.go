package api_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// newLargeFleet returns a fleet with the most rules, and with nodes whose names have at least nameBytes.
func newLargeFleet(clusters, nodes, nameBytes int) client.Fleet {
	fleet := client.Fleet{Clusters: map[string]client.ClusterSpec{}}
	for i := range clusters {
		addresses := map[string]string{}
		for j := range nodes {
			addresses[fmt.Sprintf("n%0*d", nameBytes-1, j)] = fmt.Sprintf("127.0.0.%d:%d", j+1, i+1)
		}
		fleet.Clusters[fmt.Sprint("c", i)] = client.ClusterSpec{Addresses: addresses}
	}
	for i := range fsm.MaxRules {
		match := client.RuleMatch{ClientID: fmt.Sprintf("tenant%d-*", i), Username: "u", Listener: "plain"}
		fleet.Rules = append(fleet.Rules, client.Rule{Name: fmt.Sprint("r", i), Match: match, Cluster: "c0"})
	}
	return fleet
}

func TestApplyTakesLargeExports(t *testing.T) {
	for name, fleet := range map[string]client.Fleet{
		"most clusters":       newLargeFleet(fsm.MaxClusters, 3, 2),
		"most nodes, > 8 MiB": newLargeFleet(160, fsm.MaxClusterNodes, fsm.MaxNameBytes),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := newFleetRig(t)
			if _, err := g.client(t, "").ApplyFleet(t.Context(), fleet, client.ApplyOptions{}, client.WriteOptions{}); err != nil {
				t.Fatal(err)
			}
			res, err := g.applyText(g.exportText(), client.ApplyOptions{Prune: true})
			if err != nil || len(res.Changes) > 0 || len(g.tables.Topology().Clusters) != len(fleet.Clusters) {
				t.Errorf("%d changes, %v", len(res.Changes), err)
			}
		})
	}
}

func TestReplaceTakesTheMostRules(t *testing.T) {
	g := newFleetRig(t)
	g.wantChanges(`clusters: {c0: {addresses: {n: "127.0.0.1:1"}}}`, false, "add cluster c0")
	var items []string
	for i := range fsm.MaxRules {
		items = append(items, fmt.Sprintf(`{"name":"r%d","match":{"key":"k%[1]d"},"action":"cluster","cluster":"c0"}`, i))
	}
	body := `{"items":[` + strings.Join(items, ",") + `]}`
	if status, _, text := g.do(t, call{method: "PUT", path: "/v1/rules", body: body}); status != 200 {
		t.Error(status, text)
	}
}

func TestOlderFileKeepsRingOfRebalance(t *testing.T) {
	g := newFleetRig(t)
	g.wantChanges(`clusters: {west: {addresses: {n: "127.0.0.1:1"}, ring: {algorithm: 1}}}`, false, "add cluster west")
	older, before := g.exportText(), g.tables.Topology().Cluster("west")
	even := before.WithEvenRing().Spec
	g.must(t, &fsm.PutCluster{Name: "west", Spec: even})

	edited := strings.Replace(older, "driver: static", "driver: static\n    weight: 7", 1)
	res, err := g.applyText(edited, client.ApplyOptions{Force: true, Prune: true})
	spec := g.tables.Topology().Cluster("west").Spec
	if err != nil || spec.Ring != even.Ring || spec.Weight != 7 || !strings.Contains(fmt.Sprint(res.Warnings), "--change-ring") {
		t.Errorf("%+v, %q, %v", spec, res.Warnings, err)
	}
	res, err = g.applyText(older, client.ApplyOptions{ChangeRing: true})
	if ring := g.tables.Topology().Cluster("west").Spec.Ring; err != nil || ring != before.Spec.Ring || res.Warnings != nil {
		t.Errorf("with ChangeRing: %+v, %q, %v", ring, res.Warnings, err)
	}
}
