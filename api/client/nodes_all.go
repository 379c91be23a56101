package client

import "context"

// ClusterNodeList has the members of all broker clusters.
type ClusterNodeList struct {
	Items []ClusterNode `json:"items" nullable:"false"`
}

// ClusterNode is a node with the name of its cluster.
type ClusterNode struct {
	Cluster string `json:"cluster"`
	Node
}

// AllNodes returns the members of all clusters.
func (c *Client) AllNodes(ctx context.Context) ([]ClusterNode, error) {
	var out ClusterNodeList
	err := c.read(ctx, "/v1/nodes", nil, nil, &out)
	return out.Items, err
}
