package client

import "context"

// ClusterNodeList has the members of all broker clusters.
type ClusterNodeList struct {
	Items []ClusterNode `json:"items" nullable:"false"`
}

// ClusterNode is a node with the name of its cluster.
type ClusterNode struct {
	Cluster string `json:"cluster" doc:"Name of the cluster"`
	Node
}

// AllNodes returns the members of all clusters.
func (c *Client) AllNodes(ctx context.Context) ([]ClusterNode, error) {
	out, err := read[ClusterNodeList](ctx, c, "/v1/nodes", nil, nil)
	return out.Items, err
}
