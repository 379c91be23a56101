package command

import (
	"slices"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/channel"
	"github.com/turnout-mqtt/turnout/node/internal/locator"
	"github.com/turnout-mqtt/turnout/proxy/route"
	"github.com/turnout-mqtt/turnout/test/harness/tables"
)

func TestRepliesAreExpectedWhereADeviceFailsOver(t *testing.T) {
	w := tables.WithBudget(t, 0, 0, 1)
	w.AddCluster("east", 1, tables.Up("e1", "h:4"))
	w.EditSpec(func(s *fsm.ClusterSpec) { s.Standby, s.Sharing = "east", fsm.SharingNone })
	west := w.Topology().Cluster("west")
	for cooling, want := range map[bool][]fsm.NodeName{false: {"w1", "w2"}, true: {"e1", "w1"}} {
		s := &Service{o: Options{Tables: w.Tables, Explain: func(route.ExplainRequest) route.Explanation {
			e := route.Explanation{Cluster: "west"}
			for _, n := range west.Nodes {
				e.Candidates = append(e.Candidates, route.ExplainedNode{ID: n.ID, State: n.State, Cooling: cooling})
			}
			return e
		}}}
		var got []fsm.NodeName
		for _, at := range s.listReplyPlaces(channel.Target{Cluster: west, Node: west.Nodes[0]}, locator.Whereabouts{}) {
			n, _ := w.Topology().ClusterByID(at.Cluster).Node(at.Node)
			got = append(got, n.Name)
		}
		if slices.Sort(got); !slices.Equal(slices.Compact(got), want) {
			t.Errorf("cooling %v: %v, want %v", cooling, got, want)
		}
	}
}
