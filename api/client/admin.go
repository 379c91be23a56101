package client

import (
	"context"
	"errors"
	"net/http"
)

// Clusters lists the broker clusters.
func (c *Client) Clusters(ctx context.Context) ([]Cluster, error) {
	out, err := read[ClusterList](ctx, c, "/v1/clusters", nil, nil)
	return out.Items, err
}

// Cluster returns one broker cluster.
func (c *Client) Cluster(ctx context.Context, name string) (Cluster, error) {
	return read[Cluster](ctx, c, "/v1/clusters", []string{name}, nil)
}

// PutCluster adds a broker cluster or replaces its spec.
func (c *Client) PutCluster(ctx context.Context, name string, spec ClusterSpec, w WriteOptions) (WriteResult, error) {
	return c.write(ctx, http.MethodPut, "/v1/clusters", []string{name}, spec, w)
}

// CheckCluster has the gateway test a spec: the files that it refers to, the management URLs and the nodes. Nothing is stored.
func (c *Client) CheckCluster(ctx context.Context, name string, spec ClusterSpec) (ClusterCheck, error) {
	return call[ClusterCheck](ctx, c, request{method: http.MethodPost, path: "/v1/clusters", segments: []string{name, "check"}, body: spec}, 0)
}

// DeleteCluster removes a cluster that no device and no policy refers to.
func (c *Client) DeleteCluster(ctx context.Context, name string, w WriteOptions) (WriteResult, error) {
	return c.write(ctx, http.MethodDelete, "/v1/clusters", []string{name}, nil, w)
}

// Nodes lists the members of a cluster.
func (c *Client) Nodes(ctx context.Context, cluster string) ([]Node, error) {
	out, err := read[NodeList](ctx, c, "/v1/clusters", []string{cluster, "nodes"}, nil)
	return out.Items, err
}

// Node returns one member of a cluster.
func (c *Client) Node(ctx context.Context, cluster, node string) (Node, error) {
	return read[Node](ctx, c, "/v1/clusters", []string{cluster, "nodes", node}, nil)
}

// NodeFailures asks all gateways which nodes of a cluster they cannot use.
func (c *Client) NodeFailures(ctx context.Context, cluster string) (NodeFailureList, error) {
	return get[NodeFailureList](ctx, c, "/v1/clusters", []string{cluster, "failures"}, nil)
}

// DrainNode starts or ends the draining of a node.
func (c *Client) DrainNode(ctx context.Context, cluster, node string, draining bool, w WriteOptions) (WriteResult, error) {
	return c.PatchNode(ctx, cluster, node, NodePatch{Draining: &draining}, w)
}

// PatchNode starts, changes or ends the drain of a node.
func (c *Client) PatchNode(ctx context.Context, cluster, node string, p NodePatch, w WriteOptions) (WriteResult, error) {
	return c.write(ctx, http.MethodPatch, "/v1/clusters", []string{cluster, "nodes", node}, p, w)
}

// DeleteNode is the operator's word that a node is gone. Discovery adds it again, under a new id, if it still finds it.
func (c *Client) DeleteNode(ctx context.Context, cluster, node string, w WriteOptions) (WriteResult, error) {
	return c.write(ctx, http.MethodDelete, "/v1/clusters", []string{cluster, "nodes", node}, nil, w)
}

// Policy returns the policy for unknown devices.
func (c *Client) Policy(ctx context.Context) (Policy, error) {
	return read[Policy](ctx, c, "/v1/policy", nil, nil)
}

// PutPolicy replaces the policy for unknown devices.
func (c *Client) PutPolicy(ctx context.Context, p PolicyPut, w WriteOptions) (WriteResult, error) {
	return c.write(ctx, http.MethodPut, "/v1/policy", nil, p, w)
}

// Settings returns the replicated settings.
func (c *Client) Settings(ctx context.Context) (Settings, error) {
	return read[Settings](ctx, c, "/v1/settings", nil, nil)
}

// PatchSettings changes the replicated settings.
func (c *Client) PatchSettings(ctx context.Context, s SettingsPatch, w WriteOptions) (WriteResult, error) {
	return c.write(ctx, http.MethodPatch, "/v1/settings", nil, s, w)
}

// Gateways returns the roster.
func (c *Client) Gateways(ctx context.Context) ([]Gateway, error) {
	out, err := read[GatewayList](ctx, c, "/v1/gateways", nil, nil)
	return out.Items, err
}

// DeleteGateway takes a gateway out of the cluster for good. One that answers and is not draining is in use, unless force; one whose vote the
// others cannot do without is in any case.
func (c *Client) DeleteGateway(ctx context.Context, id string, force bool, w WriteOptions) (WriteResult, error) {
	query := addFlags(w.query(), map[string]bool{"force": force})
	return call[WriteResult](ctx, c, request{method: http.MethodDelete, path: "/v1/gateways", segments: []string{id}, query: query, header: w.header()}, w.wait())
}

// Status returns what the gateway says of itself.
func (c *Client) Status(ctx context.Context) (Status, error) {
	return get[Status](ctx, c, "/v1/status", nil, nil)
}

// Token returns name and role of the client's token.
func (c *Client) Token(ctx context.Context) (Token, error) {
	return get[Token](ctx, c, "/v1/token", nil, nil)
}

// Alarms asks all gateways for the alarms that are on.
func (c *Client) Alarms(ctx context.Context) (AlarmList, error) {
	return get[AlarmList](ctx, c, "/v1/alarms", nil, nil)
}

// Health returns nil when the gateway's process answers.
func (c *Client) Health(ctx context.Context) error {
	_, err := get[unparsed](ctx, c, "/healthz", nil, nil)
	return err
}

// Ready asks whether the gateway is ready. Not ready is an answer, not an error.
func (c *Client) Ready(ctx context.Context) (Readiness, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	req, err := c.newRequest(ctx, request{method: http.MethodGet, path: "/readyz"})
	if err != nil {
		return Readiness{}, err
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return Readiness{}, err
	}
	defer resp.Body.Close()
	var out Readiness
	switch resp.StatusCode {
	case http.StatusOK, http.StatusServiceUnavailable:
		if err := decodeAnswer(resp, &out); err != nil {
			return Readiness{}, err
		}
		if out.Ready != (resp.StatusCode == http.StatusOK) {
			return Readiness{}, errors.New("decode answer: status and body disagree")
		}
		return out, nil
	}
	return Readiness{}, readProblem(resp)
}
