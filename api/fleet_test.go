package api_test

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/api/fleetfile"
	"github.com/turnout-mqtt/turnout/fsm"
)

const wholeFleet = `
clusters:
  east: {addresses: {e1: "10.0.0.1:1883", e2: "10.0.0.2:1883"}, standby: spare, weight: 0, tls: {}}
  spare: {addresses: {s1: "10.0.1.1:1883"}}
rules:
  - {name: pumps, match: {client_id: "pump-*"}, cluster: east, node: e2}
  - {name: old, match: {protocol: 3.1}, action: refuse}
policy: {policy: cluster, cluster: east}
settings: {expiry: {days: 90}, other_topics: {policy: cluster, cluster: east}}
`

type fleetRig struct {
	*rig
	t *testing.T
}

func newFleetRig(t *testing.T) fleetRig {
	g := newRig(t, func(o *api.Options) { o.Rules = ruleJudge{} })
	g.must(t, &fsm.RaiseFeatures{Level: fsm.LatestFeatures})
	return fleetRig{g, t}
}

func (g fleetRig) applyText(text string, o client.ApplyOptions) (client.FleetResult, error) {
	g.t.Helper()
	file, err := fleetfile.Read(strings.NewReader(text))
	if err != nil {
		g.t.Fatal(err)
	}
	return g.client(g.t, "").ApplyFleet(g.t.Context(), file.Fleet, o, client.WriteOptions{})
}

// wantChanges applies a text as a dry run, for real, and once more. Only the second may write.
func (g fleetRig) wantChanges(text string, prune bool, want string) {
	g.t.Helper()
	for run, want := range []string{want, want, ""} {
		index := g.tables.Index()
		res, err := g.applyText(text, client.ApplyOptions{DryRun: run == 0, Prune: prune})
		var got []string
		for _, c := range res.Changes {
			got = append(got, strings.TrimSpace(c.Action+" "+c.Kind+" "+c.Name))
		}
		wrote := g.tables.Index() != index
		if err != nil || strings.Join(got, ", ") != want || wrote != (run == 1 && want != "") {
			g.t.Fatalf("run %d of %s: %q, wrote: %v, %v", run, text, got, wrote, err)
		}
	}
}

func (g fleetRig) exportText() string {
	var text strings.Builder
	fleet, err := g.client(g.t, "").ExportFleet(g.t.Context())
	if err != nil || fleetfile.Write(&text, fleet) != nil {
		g.t.Fatal("export:", err)
	}
	return text.String()
}

const wholeChanges = "add cluster east, add cluster spare, add rule old, add rule pumps, update policy, update settings"

func TestExportedFleetAppliesElsewhere(t *testing.T) {
	g, other := newFleetRig(t), newFleetRig(t)
	g.wantChanges(g.exportText(), true, "")
	g.wantChanges(wholeFleet, false, wholeChanges)
	text := g.exportText()
	g.must(t, &fsm.PutSettings{Closing: &fsm.ClosingChange{Stopped: new(true)}})
	g.wantChanges(text, true, "")
	other.wantChanges(text, true, wholeChanges)
	spec := other.tables.Topology().Cluster("east").Spec
	diff := cmp.Diff(g.tables.Topology().Cluster("east").Spec, spec)
	if diff != "" || spec.Weight != 0 || spec.TLS == nil {
		t.Errorf("%+v\n%s", spec, diff)
	}
	g.wantChanges(strings.Replace(wholeFleet, ", tls: {}", "", 1), false, "update cluster east")
	g.wantChanges("settings: {other_topics: {policy: cluster, cluster: spare}, closing: {}}", false, "update settings")
	g.wantChanges("settings: {closing: {per_second: 100}, expiry: {days: 90}}", false, "")
}

func TestOnlyPruneRemoves(t *testing.T) {
	g := newFleetRig(t)
	g.wantChanges(wholeFleet, false, wholeChanges)
	g.wantChanges("settings: {}", true, "")
	g.wantChanges("{clusters: {}, rules: []}", false, "")
	const less = `
clusters: {east: {addresses: {e1: "10.0.0.1:1883"}}}
rules: [{name: new, match: {key: a}, action: refuse}, {name: old, match: {protocol: 3.1}, action: refuse}]`
	g.wantChanges(less, false, "update cluster east, add rule new, update rules")
	if topo := g.tables.Topology(); topo.Rules.Find("pumps") != 1 || len(topo.Cluster("east").Spec.Addresses) != 2 {
		t.Error(g.exportText())
	}
	g.wantChanges(less, true, "update cluster east, remove cluster spare, remove rule pumps")
}

func TestApplyOrdersStandbys(t *testing.T) {
	g := newFleetRig(t)
	nodes := strings.NewReplacer("N", `addresses: {n: "10.0.0.1:1883"}`).Replace
	g.wantChanges(nodes("clusters: {a: {N}, b: {N, standby: a}}"), true, "add cluster a, add cluster b")
	g.wantChanges(nodes("clusters: {a: {N, standby: c}, c: {N}}"), true,
		"update cluster a, remove cluster b, add cluster c")
}

func TestInvalidFleetChangesNothing(t *testing.T) {
	g := newFleetRig(t)
	g.west(t)
	g.must(t, &fsm.PutDevices{Changes: []fsm.DeviceChange{{Key: "pump", Cluster: new(fsm.ClusterName("west"))}}})
	before := g.tables.Status()
	for _, c := range [][3]string{
		{"standby: spare", "standby: nort", "clusters.east.standby: no such cluster"},
		{"weight: 0", "poll_seconds: 0", "clusters.east.poll_seconds"},
		{"node: e2", "node: e9", "rules[0].node"},
		{"name: old", "name: pumps", "rules[1].name"},
		{`match: {client_id: "pump-*"}, `, "", "rules[1]: the rule \"old\" could never apply"},
		{"cluster: east}\n", "cluster: nort}\n", "policy.cluster"},
		{"expiry:", "identity: '{username}', expiry:", "settings.identity: devices are recorded"},
		{"", "", "clusters.west: cannot be pruned"},
	} {
		for _, dry := range []bool{true, false} {
			text := strings.Replace(wholeFleet, c[0], c[1], 1)
			_, err := g.applyText(text, client.ApplyOptions{DryRun: dry, Prune: c[0] == ""})
			if err == nil || !strings.Contains(err.Error(), "body."+c[2]) || g.tables.Status() != before {
				t.Errorf("%q: %v", c, err)
			}
		}
	}
}

func TestInterruptedApplyGoesOn(t *testing.T) {
	g := newFleetRig(t)
	writes := 0
	g.proposer.failWith(func(fsm.Command) error {
		if writes++; writes == 2 {
			return fsm.NewError(fsm.CodeNoLeader, "", "")
		}
		return nil
	})
	_, err := g.applyText(wholeFleet, client.ApplyOptions{})
	if err == nil || !strings.Contains(err.Error(), "after 1 of") {
		t.Fatal(err)
	}
	g.wantChanges(wholeFleet, false, strings.Replace(wholeChanges, "add cluster spare, ", "", 1))
}
