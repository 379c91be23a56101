package api

import (
	"context"
	"net/http"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// NodePath is the part of a path that names a member of a broker cluster.
type NodePath struct {
	ClusterPath
	Node string `path:"node" doc:"Name of a node of the cluster, percent-encoded"`
}

func (a *API) registerNodes() {
	const path = "/v1/clusters/{cluster}/nodes/{node}"
	register(a, RoleRead, read("list-nodes", "/v1/clusters/{cluster}/nodes", "List the members of a broker cluster"), a.listNodes)
	register(a, RoleRead, read("list-all-nodes", "/v1/nodes", "List the members of all broker clusters"), a.listAllNodes)
	register(a, RoleRead, read("get-node", path, "Get a member of a broker cluster"), a.getNode)
	a.registerStopChecks()
	register(a, RoleOperate, op("patch-node", http.MethodPatch, path, "Start, change or end the drain of a node"), a.patchNode)
	register(a, RoleAdmin, op("delete-node", http.MethodDelete, path, "Remove a node; its devices move to other nodes when they reconnect"), a.deleteNode)
}

func (a *API) listNodes(_ context.Context, in *ClusterPath) (*answer[client.NodeList], error) {
	index := a.tables.Index()
	c, p := a.cluster(in.Cluster)
	if p != nil {
		return nil, p
	}
	out := client.NodeList{Items: make([]client.Node, len(c.Nodes))}
	failures := a.failuresIn(c.Name)
	for i, n := range c.Nodes {
		out.Items[i] = a.nodeJSON(c, n)
		out.Items[i].Failure = failures[string(n.Name)]
	}
	return list(index, out), nil
}

func (a *API) listAllNodes(context.Context, *struct{}) (*answer[client.ClusterNodeList], error) {
	index, out := a.tables.Index(), client.ClusterNodeList{Items: []client.ClusterNode{}}
	failures := map[[2]string]*client.NodeFailure{} // by cluster and node
	if a.opts.NodeFailures != nil {
		for _, f := range a.opts.NodeFailures.NodeFailures() {
			failures[[2]string{f.Cluster, f.Node}] = &f
		}
	}
	for _, c := range a.tables.Topology().Clusters {
		for _, n := range c.Nodes {
			item := client.ClusterNode{Cluster: string(c.Name), Node: a.nodeJSON(c, n)}
			item.Failure = failures[[2]string{item.Cluster, item.Name}]
			out.Items = append(out.Items, item)
		}
	}
	return list(index, out), nil
}

func (a *API) getNode(_ context.Context, in *NodePath) (*answer[client.Node], error) {
	index := a.tables.Index()
	c, n, p := a.node(in)
	if p != nil {
		return nil, p
	}
	out := a.nodeJSON(c, n)
	out.Failure = a.failuresIn(c.Name)[out.Name]
	return record(index, n.Version, out), nil
}

type patchNodeInput struct {
	NodePath
	MatchParams
	ChangeParams
	Body client.NodePatch
}

func (a *API) patchNode(ctx context.Context, in *patchNodeInput) (*answer[client.WriteResult], error) {
	want, p := in.version()
	if p != nil {
		return nil, p
	}
	if in.Body.Draining == nil && in.Body.Close == nil {
		return nil, unprocessable("body", "must have at least one field to change")
	}
	order, p := closeOrder(in.Body.Close)
	if p != nil {
		return nil, p
	}
	c, n, p := a.node(&in.NodePath)
	if p != nil {
		return nil, p
	}
	cmd := &fsm.SetNode{Cluster: fsm.ClusterName(in.Cluster), Node: fsm.NodeName(in.Node), Draining: n.Draining, Close: order, IfVersion: want}
	if in.Body.Draining != nil {
		cmd.Draining = *in.Body.Draining
	} else if want == nil {
		cmd.IfVersion = &n.Version // the drain must not end or begin meanwhile
	}
	out, err := a.change(ctx, cmd, in.ChangeParams, n.Version, want != nil)
	if err == nil && cmd.Draining {
		out.Body.Warning = warnOfStopping(c)
	}
	return out, err
}

type deleteNodeInput struct {
	NodePath
	MatchParams
	ChangeParams
}

func (a *API) deleteNode(ctx context.Context, in *deleteNodeInput) (*answer[client.WriteResult], error) {
	want, p := in.version()
	if p != nil {
		return nil, p
	}
	c, n, p := a.node(&in.NodePath)
	if p != nil {
		return nil, p
	}
	cmd := &fsm.UpdateNodes{Cluster: c.Name, Remove: []fsm.NodeName{n.Name}}
	if want != nil {
		if *want != n.Version {
			return nil, refusal(fsm.NewError(fsm.CodeConflict, "version", "is not the stored version"), true)
		}
		// The command is guarded by the member list as a whole: no change of the node gets past that.
		cmd.IfNodesVersion = &c.NodesVersion
	}
	if _, listed := c.Spec.Addresses[n.Name]; listed && c.Spec.Driver == fsm.DriverStatic {
		return nil, refusal(fsm.NewError(fsm.CodeInUse, "node", "the node is in the list of the cluster; turnout cluster set --remove-node removes it"), false)
	}
	out, err := a.change(ctx, cmd, in.ChangeParams, n.Version, want != nil)
	if err == nil {
		out.Body.Version, out.ETag = 0, "" // the version is the list's; the node has none any more
	}
	return out, err
}

// node finds the member that a path names.
func (a *API) node(in *NodePath) (*fsm.Cluster, fsm.Node, *problem) {
	c, p := a.cluster(in.Cluster)
	if p != nil {
		return nil, fsm.Node{}, p
	}
	n, ok := c.NodeByName(fsm.NodeName(in.Node))
	if !ok {
		return nil, fsm.Node{}, refusal(fsm.NewError(fsm.CodeNotFound, "node", "no such node in this cluster"), false)
	}
	return c, n, nil
}

func (a *API) nodeJSON(c *fsm.Cluster, n fsm.Node) client.Node {
	out := client.Node{
		Name: string(n.Name), ID: uint32(n.ID), Address: n.Address, State: n.State.String(), Draining: n.Draining, Version: n.Version,
		StopWarning: warnOfStopping(c),
	}
	if n.Closes() {
		out.Close = &client.CloseOrder{Mode: n.Close.Mode.String(), PerSecond: n.Close.PerSecond}
		out.Held = string(a.tables.Topology().DrainHeld(c, &n))
	}
	return out
}
