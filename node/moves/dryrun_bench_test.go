package moves

import (
	"flag"
	"fmt"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/route"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

var benchRecords = flag.Int("records", 1_000_000, "device records of BenchmarkDryRun")

// newLargeFleet returns tables in which every device has a carried session with two filters, on four nodes of five.
func newLargeFleet(b *testing.B) *tables.Tables {
	w := tables.New(b, fsm.Policy{Kind: fsm.PolicyWeighted})
	w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
	for _, name := range []fsm.ClusterName{"west", "east"} {
		spec := fsm.DefaultSpec()
		spec.Driver, spec.CarrySessions, spec.Channel.Kind = fsm.DriverStatic, true, fsm.ChannelMQTT
		spec.Addresses = map[fsm.NodeName]string{}
		nodes := &fsm.UpdateNodes{Cluster: name}
		for i := range 5 {
			n := tables.Up(fmt.Sprint("n", i), fmt.Sprintf("%s-%d:1883", name, i))
			spec.Addresses[n.Name], nodes.Upsert = n.Address, append(nodes.Upsert, n)
		}
		w.Write(&fsm.PutCluster{Name: name, Spec: spec})
		w.Write(nodes)
	}
	w.Write(&fsm.PutSettings{OtherTopics: &fsm.OtherTopics{Kind: fsm.OtherTopicsCluster, Cluster: "west"}})
	west := w.Topology().Cluster("west")
	for first := 0; first < *benchRecords; first += fsm.MaxBatch {
		bind, notes := &fsm.Bind{}, &fsm.NoteSessions{}
		for i := first; i < min(first+fsm.MaxBatch, *benchRecords); i++ {
			at := fsm.Place{Cluster: west.ID, Node: west.Nodes[i%4].ID}
			bind.Bindings = append(bind.Bindings, fsm.Binding{Key: key(i), Cluster: at.Cluster, Node: at.Node})
			notes.Changes = append(notes.Changes, fsm.SessionChange{
				Owner: fsm.SessionOwner{Key: key(i)}, At: at, Connect: true, Reset: true,
				Subscribe: []fsm.Subscription{{Filter: "devices/" + string(key(i)) + "/cmd"}, {Filter: "groups/all"}},
			})
		}
		w.Write(bind)
		w.Write(notes)
	}
	return w
}

// BenchmarkDryRun times the dry runs that look at every record, without the network.
func BenchmarkDryRun(b *testing.B) {
	w := newLargeFleet(b)
	m := New(Options{Tables: w.Tables, Fleet: &world{}})
	plan := func(spec client.MoveSpec) func() (int, error) {
		return func() (int, error) {
			p, err := m.PlanMove(b.Context(), spec)
			return p.Devices, err
		}
	}
	assess := func(c fsm.Command) func() (int, error) {
		return func() (int, error) {
			found, err := m.assessor.AssessCommands(b.Context(), []fsm.Command{c}, true)
			if err != nil {
				return 0, err
			}
			return len(found.Relocations), nil
		}
	}
	rule := fsm.Rule{Name: "all", Match: fsm.RuleMatch{Key: "dev-*"}, Action: fsm.RuleCluster, Cluster: "east"}
	for _, c := range []struct {
		name string
		run  func() (found int, err error)
	}{
		{"move", plan(westToEast(0))},
		{"rebalance", plan(client.MoveSpec{Kind: "rebalance", From: "west"})},
		{"drain", assess(&fsm.SetNode{Cluster: "west", Node: "n0", Draining: true})},
		{"rule", func() (int, error) { // the dry run of a list of rules also forecasts them
			id, _ := route.ParseIdentity(w.Topology().Settings.Identity)
			if _, err := route.ForecastOf(b.Context(), w.Tables, id, []fsm.Rule{rule}); err != nil {
				return 0, err
			}
			return assess(&fsm.ReplaceRules{Rules: []fsm.Rule{rule}})()
		}},
		{"restore", func() (int, error) { // without reading the backup
			found, err := m.assessor.AssessRestore(b.Context(), w.Tables, true)
			if err != nil {
				return 0, err
			}
			return 1 - len(found.Findings), nil // the same tables are harmless
		}},
		{"import", func() (int, error) { // without reading the list
			add, finish := m.assessor.AssessList(true)
			east := w.Topology().Cluster("east").ID
			for i := range *benchRecords {
				d := fsm.Device{Key: key(i), Cluster: east, Origin: fsm.OriginAssigned}
				add(d.Key, &d)
			}
			return len(finish(b.Context()).Relocations), nil
		}},
		{"stop-check", func() (int, error) {
			check, err := m.assessor.CheckStop(b.Context(), w.Topology().Cluster("west").ID, 0)
			return len(check.Findings), err
		}},
	} {
		b.Run(c.name, func(b *testing.B) {
			for b.Loop() {
				if found, err := c.run(); err != nil || found == 0 {
					b.Fatal(found, err)
				}
			}
		})
	}
}
