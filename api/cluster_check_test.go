package api_test

import (
	"context"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// checker finds the same in every spec.
type checker struct {
	found []client.ClusterFinding
	specs []fsm.ClusterSpec
}

func (c *checker) CheckCluster(_ context.Context, spec fsm.ClusterSpec) []client.ClusterFinding {
	c.specs = append(c.specs, spec)
	return c.found
}

func TestCheckCluster(t *testing.T) {
	k := &checker{found: []client.ClusterFinding{{Location: "body.credential", Message: "cannot be read", Wrong: true}}}
	g := newRig(t, func(o *api.Options) { o.ClusterChecker = k })
	g.must(t, &fsm.PutGateway{Gateway: fsm.Gateway{ID: "gw-d", Name: "gw-d", PeerAddress: "10.0.0.4:7400", APIAddress: "gw-d.example:8080"}})
	g.must(t, &fsm.PutGateway{Gateway: fsm.Gateway{ID: "gw-e", Name: "gw-e", PeerAddress: "10.0.0.5:7400", APIAddress: "127.0.0.1:8099"}})
	c := g.client(t, "")
	check := func(urls ...string) []client.ClusterFinding {
		t.Helper()
		res, err := c.CheckCluster(t.Context(), "west", client.ClusterSpec{ManagementURLs: urls})
		return ok(t, res, err).Findings
	}
	got := check("http://broker.example:18083", "http://127.0.0.1:8099") // the second one is only the loopback address of another gateway
	if len(got) != 1 || got[0] != k.found[0] || len(k.specs) != 1 || k.specs[0].Port != 1883 {
		t.Errorf("%+v, asked with %+v", got, k.specs)
	}
	for _, own := range []string{g.url, strings.Replace(g.url, "127.0.0.1", "localhost", 1), "https://GW-D.example:8080/api/v5"} {
		got := check("http://broker.example:18083", own)
		if len(got) != 1 || !got[0].Wrong || got[0].Location != "body.management_urls[1]" || !strings.Contains(got[0].Message, "--management-url") {
			t.Errorf("%s: %+v", own, got)
		}
	}
	if len(k.specs) != 1 {
		t.Error("a gateway was asked for broker nodes")
	}
	_, err := c.CheckCluster(t.Context(), "west", client.ClusterSpec{Driver: "static"})
	wantProblem(t, err, 422, "invalid", "body.addresses")
	if g.tables.Topology().Cluster("west") != nil {
		t.Error("the check stored the cluster")
	}
}

// nodeFailures are the failures that one gateway and all gateways know of.
type nodeFailures struct{ own, all []client.NodeFailure }

func (f nodeFailures) NodeFailures() []client.NodeFailure { return f.own }

func (f nodeFailures) ListNodeFailures(context.Context, fsm.ClusterID) client.NodeFailureList {
	return client.NodeFailureList{Items: f.all}
}

func TestNodeFailures(t *testing.T) {
	own := client.NodeFailure{Cluster: "west", Node: "b", Reason: "timeout", Text: "no connection"}
	other := client.NodeFailure{Cluster: "east", Node: "a", Reason: "closed"}
	g := newRig(t, func(o *api.Options) {
		o.NodeFailures = nodeFailures{own: []client.NodeFailure{own, other}, all: []client.NodeFailure{own, own}}
	})
	spec := fsm.DefaultSpec()
	spec.Driver, spec.Addresses = fsm.DriverStatic, map[fsm.NodeName]string{"a": "10.0.0.1:1883", "b": "10.0.0.2:1883"}
	g.must(t, &fsm.PutCluster{Name: "west", Spec: spec})
	g.must(t, &fsm.UpdateNodes{Cluster: "west", Upsert: []fsm.NodeChange{{Name: "a", Address: "10.0.0.1:1883", State: fsm.NodeUp}, {Name: "b", Address: "10.0.0.2:1883", State: fsm.NodeUp}}})
	c := g.client(t, "")
	nodes, err := c.Nodes(t.Context(), "west")
	if n := ok(t, nodes, err); len(n) != 2 || n[0].Failure != nil || n[1].Failure == nil || *n[1].Failure != own {
		t.Errorf("nodes: %+v", n)
	}
	node, err := c.Node(t.Context(), "west", "b")
	if n := ok(t, node, err); n.Failure == nil || *n.Failure != own {
		t.Errorf("node: %+v", n)
	}
	everywhere, err := c.AllNodes(t.Context())
	if err != nil || len(everywhere) == 0 {
		t.Errorf("nodes of all clusters: %+v, %v", everywhere, err)
	}
	for _, n := range everywhere {
		if (n.Failure != nil) != (n.Cluster == own.Cluster && n.Name == own.Node) {
			t.Errorf("%s of %s has the failure %+v", n.Name, n.Cluster, n.Failure)
		}
	}
	all, err := c.NodeFailures(t.Context(), "west")
	if len(ok(t, all, err).Items) != 2 {
		t.Errorf("all gateways: %+v", all)
	}
	_, err = c.NodeFailures(t.Context(), "north")
	wantProblem(t, err, 404, "not_found", "path.cluster")
}
