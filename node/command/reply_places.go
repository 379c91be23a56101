package command

import (
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/channel"
	"github.com/turnout-mqtt/turnout/node/internal/locator"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

// independentPlaces is how many independent nodes are watched for a reply: the device's next node, and its fallback. A
// device that fails over replies before the tables or the health of its node change.
const independentPlaces = 2

// listReplyPlaces returns where a device may answer a command: where it would connect now, where it was connected when
// the command left, and where the command went. Nodes that do not answer are left out, unless there is no other.
func (s *Service) listReplyPlaces(t channel.Target, found locator.Whereabouts) (places []fsm.Place) {
	e := s.o.Explain(route.ExplainRequest{Key: t.Key})
	topo := s.o.Tables.Topology()
	next := topo.Cluster(e.Cluster)
	_, recorded := s.o.Tables.Device(t.Key)
	// Without a record, the policy may name any cluster, and the key may be that of another device there.
	if next != nil && (recorded || next.ID == t.Cluster.ID || next.Name == t.Cluster.Spec.Standby) {
		for i, n := range e.Candidates {
			if i == 0 || !n.Cooling && (len(places) < independentPlaces || next.Spec.NodesShare()) {
				places = append(places, fsm.Place{Cluster: next.ID, Node: n.ID})
			}
		}
		// Devices that keep retrying reach a standby before a gateway that waits for the switch does.
		if standby := topo.Cluster(next.Spec.Standby); standby != nil && !slices.ContainsFunc(e.Candidates, isWorking) {
			for _, n := range standby.Nodes {
				places = append(places, fsm.Place{Cluster: standby.ID, Node: n.ID})
			}
		}
	}
	known := []fsm.Place{{Cluster: t.Cluster.ID, Node: t.Node.ID}}
	for _, at := range found.At {
		if at.ClientID == t.Parts.ClientID {
			known = append(known, fsm.Place{Cluster: at.Cluster, Node: at.Node})
		}
	}
	for _, at := range known {
		if !slices.ContainsFunc(e.Candidates, func(n route.ExplainedNode) bool { return n.ID == at.Node && n.Cooling }) {
			places = append(places, at)
		}
	}
	return places
}

func isWorking(n route.ExplainedNode) bool { return !n.Cooling && n.State == fsm.NodeUp }
