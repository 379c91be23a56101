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

var failuresCall = rpc.Method[failuresRequest, failuresReply]{Name: "node-failures"}

// failuresRequest asks a gateway which nodes of a cluster it cannot use.
type failuresRequest struct {
	Cluster fsm.ClusterID `cbor:"1,keyasint"`
}

type failuresReply struct {
	Failures []nodeFailure `cbor:"1,keyasint,omitempty"` // at most maxPage
}

// nodeFailure is a proxy.NodeFailure as gateways send it to each other.
type nodeFailure struct {
	Node   fsm.NodeID `cbor:"1,keyasint"`
	Reason string     `cbor:"2,keyasint"`
	Text   string     `cbor:"3,keyasint"`
	At     int64      `cbor:"4,keyasint"` // Unix time in milliseconds
}

func newNodeFailure(f proxy.NodeFailure) nodeFailure {
	return nodeFailure{Node: f.Node, Reason: string(f.Cause.Reason), Text: f.Cause.Text, At: f.At.UnixMilli()}
}

func (f *Fleet) answerFailures(_ context.Context, r failuresRequest) (failuresReply, error) {
	var out failuresReply
	c := f.tables.Topology().ClusterByID(r.Cluster)
	if c == nil {
		return out, nil
	}
	for _, x := range f.listOwnFailures() {
		if _, member := c.Node(x.Node); member && len(out.Failures) < maxPage {
			out.Failures = append(out.Failures, newNodeFailure(x))
		}
	}
	return out, nil
}

// NodeFailures implements api.NodeFailures.
func (f *Fleet) NodeFailures() []client.NodeFailure {
	topo := f.tables.Topology()
	var out []client.NodeFailure
	for _, x := range f.listOwnFailures() {
		if j, ok := newNodeFailure(x).json(topo, ""); ok {
			out = append(out, j)
		}
	}
	return out
}

// ListNodeFailures implements api.NodeFailures.
func (f *Fleet) ListNodeFailures(ctx context.Context, cluster fsm.ClusterID) client.NodeFailureList {
	answers, missing := failuresCall.AskAll(ctx, &f.gateways, failuresRequest{Cluster: cluster})
	topo, out := f.tables.Topology(), client.NodeFailureList{Items: []client.NodeFailure{}, Coverage: rpc.Coverage(missing)}
	for _, a := range answers {
		for _, x := range a.Reply.Failures {
			if j, ok := x.json(topo, a.Gateway); ok {
				out.Items = append(out.Items, j)
			}
		}
	}
	slices.SortStableFunc(out.Items, func(a, b client.NodeFailure) int { return cmp.Compare(a.Node, b.Node) })
	return out
}

// json returns the failure as the admin API shows it, unless the node is gone. gateway is empty for this one.
func (f nodeFailure) json(topo *fsm.Topology, gateway fsm.GatewayID) (client.NodeFailure, bool) {
	c := topo.ClusterOfNode(f.Node)
	if c == nil {
		return client.NodeFailure{}, false
	}
	out := client.NodeFailure{Cluster: string(c.Name), Gateway: string(gateway), Reason: f.Reason, Text: f.Text, At: time.UnixMilli(f.At).UTC()}
	n, _ := c.Node(f.Node)
	out.Node = string(n.Name)
	if g, ok := topo.Gateway(gateway); ok {
		out.GatewayName = g.Name
	}
	return out, true
}
