package fleet

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/proxy"
)

// countWait is for all answers to a count. Listings wait for it, so a gateway that is slow counts as missing.
const countWait = time.Second

// countCall has its own limit, because the reply has one small element for each node.
var countCall = rpc.Method[rpc.None, countReply]{
	Name: "sessions-count", Codec: rpc.NewCBOR(fsm.MaxClusters * fsm.MaxClusterNodes),
}

// countReply has the number of sessions on each node.
type countReply struct {
	Nodes []nodeCount `cbor:"1,keyasint,omitempty"`
}

type nodeCount struct {
	Cluster  fsm.ClusterID `cbor:"1,keyasint"`
	Node     fsm.NodeID    `cbor:"2,keyasint"`
	Sessions int           `cbor:"3,keyasint"`
}

func (f *Fleet) answerCount(context.Context, struct{}) (countReply, error) {
	var out countReply
	for place, n := range f.entrance.SessionCounts() {
		out.Nodes = append(out.Nodes, nodeCount{place.Cluster, place.Node, n})
	}
	return out, nil
}

// ClusterSessions returns the number of sessions in each cluster, and how many gateways were counted. It returns within
// about a second. It leaves out gateways that have stopped. If a running one does not answer, the numbers are unknown,
// and counted is 0.
func (f *Fleet) ClusterSessions(ctx context.Context) (sessions map[fsm.ClusterID]int, counted int) {
	ctx, cancel := context.WithTimeout(ctx, countWait)
	defer cancel()
	answers, missing := countCall.AskAll(ctx, &f.gateways, struct{}{})
	if slices.ContainsFunc(missing, f.gateways.Alive) {
		return nil, 0
	}
	sessions = map[fsm.ClusterID]int{}
	for _, c := range f.tables.Topology().Clusters {
		sessions[c.ID] = 0
	}
	for _, a := range answers {
		for _, n := range a.Reply.Nodes {
			sessions[n.Cluster] += n.Sessions
		}
	}
	return sessions, len(answers)
}

// ListOccupied returns the places at which devices are connected, also those that the tables no longer have. It leaves
// out gateways that have stopped. If a running one does not answer, the list is not complete.
func (f *Fleet) ListOccupied(ctx context.Context) (places []fsm.Place, complete bool) {
	ctx, cancel := context.WithTimeout(ctx, countWait)
	defer cancel()
	answers, missing := countCall.AskAll(ctx, &f.gateways, struct{}{})
	for _, a := range answers {
		for _, n := range a.Reply.Nodes {
			places = append(places, fsm.Place{Cluster: n.Cluster, Node: n.Node})
		}
	}
	return places, len(answers) > 0 && !slices.ContainsFunc(missing, f.gateways.Alive)
}

// CountSessions implements api.Sessions.
func (f *Fleet) CountSessions(ctx context.Context) client.SessionCounts {
	ctx, cancel := context.WithTimeout(ctx, countWait)
	defer cancel()
	answers, missing := countCall.AskAll(ctx, &f.gateways, struct{}{})
	out := client.SessionCounts{Gateways: []client.GatewaySessions{}, Nodes: []client.NodeSessions{}, Coverage: rpc.Coverage(missing)}
	nodes := map[proxy.Place]int{}
	for _, a := range answers {
		sum := 0
		for _, n := range a.Reply.Nodes {
			nodes[proxy.Place{Cluster: n.Cluster, Node: n.Node}] += n.Sessions
			sum += n.Sessions
		}
		out.Gateways = append(out.Gateways, client.GatewaySessions{ID: string(a.Gateway), Sessions: sum})
		out.Sessions += sum
	}
	topo := f.tables.Topology()
	for place, n := range nodes {
		c := topo.ClusterByID(place.Cluster)
		if c == nil {
			continue // the cluster was removed
		}
		row := client.NodeSessions{Cluster: string(c.Name), Sessions: n}
		if node, ok := c.Node(place.Node); ok {
			row.Node = string(node.Name)
		}
		out.Nodes = append(out.Nodes, row)
	}
	slices.SortFunc(out.Nodes, func(a, b client.NodeSessions) int {
		return cmp.Or(cmp.Compare(a.Cluster, b.Cluster), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Sessions, b.Sessions))
	})
	return out
}
