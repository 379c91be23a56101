package moves

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/route"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

var rebalanceWest = client.MoveSpec{Kind: "rebalance", From: "west", Rate: 5000}

func (w *world) planRebalance() client.MovePlan {
	w.t.Helper()
	p, err := w.moves.PlanMove(w.t.Context(), rebalanceWest)
	if err != nil {
		w.t.Fatal(err)
	}
	return p
}

// listBindings returns bindings of n devices to a node of west.
func (w *world) listBindings(prefix string, n int, node fsm.NodeName) (out []fsm.Binding) {
	for i := range n {
		key := fsm.DeviceKey(fmt.Sprint(prefix, i))
		out = append(out, fsm.Binding{Key: key, Cluster: w.Topology().Cluster("west").ID, Node: w.FindNode("west", node).ID})
	}
	return out
}

func (w *world) addThirdNode() {
	w.Write(&fsm.UpdateNodes{Cluster: "west", Upsert: []fsm.NodeChange{tables.Up("w3", "h:5")}})
}

func (w *world) leadToFirstNode(match fsm.RuleMatch) {
	w.Write(&fsm.PutRule{Rule: fsm.Rule{Name: "vip", Match: match, Action: fsm.RuleCluster, Cluster: "west", Node: "w1"}})
}

// A cluster keeps its uneven ring through an upgrade and a dry run. The rebalance replaces it.
func TestRebalanceEvensAnOldRing(t *testing.T) {
	play(t, 0, func(w *world) {
		w.addThirdNode()
		west := w.Topology().Cluster("west")
		owner, _ := route.Owners(west)
		bindings := w.listBindings("dev-", 3000, "w1")
		before := map[fsm.NodeID]int{}
		for i := range bindings {
			bindings[i].Node = owner(bindings[i].Key).ID
			before[bindings[i].Node]++
		}
		w.Write(&fsm.Bind{Bindings: bindings})
		w.Write(&fsm.RaiseFeatures{Level: fsm.FeaturesThird})
		if p := w.planRebalance(); p.Devices != 0 || p.NewRing || !strings.Contains(fmt.Sprint(p.Warnings), "upgraded") {
			t.Errorf("beside older gateways: %+v", p)
		}
		w.Write(&fsm.RaiseFeatures{Level: fsm.FeaturesFourth})
		excess := 0
		for _, n := range before {
			excess += max(0, n-1000)
		}
		if p := w.planRebalance(); excess < 50 || p.Devices != excess || !p.NewRing || w.Topology().Cluster("west") != west {
			t.Errorf("nodes have %v, the plan is %+v", before, p)
		}
		w.until(w.start(rebalanceWest), in(fsm.MoveDone))
		owner, _ = route.Owners(w.Topology().Cluster("west"))
		after := map[fsm.NodeID]int{}
		for _, d := range all(w.Tables.Tables) {
			if d.Binding == 0 {
				d.Binding = owner(d.Key).ID
			}
			after[d.Binding]++
		}
		for _, n := range after {
			if n != 1000 {
				t.Errorf("nodes had %v and have %v", before, after)
			}
		}
	})
}

func TestRebalanceWithoutRecordsSwitchesTheRing(t *testing.T) {
	for _, notSticky := range []bool{false, true} {
		play(t, 0, func(w *world) {
			w.Write(&fsm.RaiseFeatures{Level: fsm.FeaturesFourth})
			if notSticky { // bindings from when it was sticky mean nothing
				w.Write(&fsm.Bind{Bindings: w.listBindings("dev-", 100, "w1")})
				w.EditSpec(func(s *fsm.ClusterSpec) { s.NotSticky = true })
			}
			m := w.until(w.start(rebalanceWest), in(fsm.MoveDone))
			if ring := w.Topology().Cluster("west").Spec.Ring; ring.Algorithm != fsm.RingAlgorithm2 || m.Progress.Moved != 0 {
				t.Errorf("ring %+v, %+v", ring, m.Progress)
			}
			if _, _, err := w.moves.StartMove(w.t.Context(), rebalanceWest, nil); err == nil {
				t.Error("a second rebalance started with nothing to do")
			}
		})
	}
}

// Devices that a rule holds on w1 stay there, and the other nodes share the rest.
func TestRebalanceRespectsRulesThatNameANode(t *testing.T) {
	for _, match := range []fsm.RuleMatch{{ClientID: "dev-*"}, {Listener: "vip"}, {Username: "vip", Key: "dev-*"}} {
		play(t, 3000, func(w *world) {
			w.Write(&fsm.RaiseFeatures{Level: fsm.FeaturesFourth})
			w.addThirdNode()
			w.Write(&fsm.Bind{Bindings: w.listBindings("free-", 900, "w2")})
			w.leadToFirstNode(match)
			if p := w.planRebalance(); p.LeftOut["rule"] != 3000 {
				t.Errorf("%+v: the plan is %+v", match, p)
			}
			if m := w.until(w.start(rebalanceWest), in(fsm.MoveDone)); m.Progress.Moved < 250 {
				t.Errorf("%+v: w3 gets %d devices", match, m.Progress.Moved)
			}
			owner, _ := route.Owners(w.Topology().Cluster("west"))
			for _, d := range all(w.Tables.Tables) {
				if d.Moved.By != 0 && (strings.HasPrefix(string(d.Key), "dev-") || owner(d.Key).Name != "w3") {
					t.Errorf("%+v: %s was moved to %s", match, d.Key, owner(d.Key).Name)
				}
			}
		})
	}
}

// Devices count for the node of their rule, also while their binding still names another. Only they have to move.
func TestRebalanceCountsDevicesWhereTheirRuleLeads(t *testing.T) {
	w := newWorld(t, 0)
	w.Write(&fsm.Bind{Bindings: append(w.listBindings("vip-", 500, "w2"), w.listBindings("free-", 500, "w2")...)})
	w.leadToFirstNode(fsm.RuleMatch{ClientID: "vip-*"})
	if p := w.planRebalance(); p.Devices != 500 || p.LeftOut["rule"] != 0 {
		t.Errorf("%+v", p)
	}
	w.Write(&fsm.SetNode{Cluster: "west", Node: "w1", Draining: true})
	if p := w.planRebalance(); p.Devices != 0 {
		t.Errorf("while the node of the rule drains: %+v", p)
	}
}

func TestRebalanceReplacesTheDefaultRing(t *testing.T) {
	w := newWorld(t, 0)
	w.Write(&fsm.RaiseFeatures{Level: fsm.Level7})
	w.EditSpec(func(s *fsm.ClusterSpec) { s.Ring = fsm.Level7.NewClusterRing() })
	w.Write(&fsm.Bind{Bindings: w.listBindings("dev-", 500, "w1")})
	if p := w.planRebalance(); !p.NewRing || p.Devices < 200 {
		t.Errorf("%+v", p)
	}
}

// Records that say which rule matched tell the devices of a listener's rule from others on the same node.
func TestRebalanceTellsRuledDevicesFromTheirNeighbours(t *testing.T) {
	w := newWorld(t, 0)
	w.Write(&fsm.RaiseFeatures{Level: fsm.FeaturesFourth})
	w.leadToFirstNode(fsm.RuleMatch{Listener: "vip"})
	for _, facts := range []fsm.TenantFacts{{Listener: "vip", Rule: "vip"}, {Listener: "free"}} {
		tenant := facts.Tenant(w.Topology().Settings.Secret)
		tenants := slices.Repeat(tenant[:], 500)
		w.Write(&fsm.Bind{Bindings: w.listBindings(facts.Listener, 500, "w1"), ByRule: facts.Rule != "", Tenants: tenants})
	}
	if p := w.planRebalance(); p.LeftOut["rule"] != 500 || p.Devices < 200 {
		t.Errorf("%+v", p)
	}
}
