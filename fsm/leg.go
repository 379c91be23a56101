package fsm

import (
	"errors"
	"slices"
)

// Values of ClusterSpec.Sharing.
const (
	SharingCluster = "shared"   // the nodes share messages and sessions
	SharingNone    = "separate" // each node is a broker of its own
)

// AllClusters stands for every cluster in a list of names.
const AllClusters ClusterName = "*"

// Reasons why a message of an application has no leg to go to.
var (
	ErrOtherTopic      = errors.New("the topic matches no device topic, and other topics are refused")
	ErrUnknownDevice   = errors.New("the device has no record and is not connected")
	ErrUnlistedCluster = errors.New("the message belongs to a cluster that the listener does not list")
	ErrPlaceUncertain  = errors.New("it is not certain where the device's session is")
)

// NodesShare reports whether the nodes share messages and sessions. By default, nodes that a broker lists as its
// members do. Nodes from a list or from DNS do only if devices are not sticky, which is meant for such brokers.
func (s *ClusterSpec) NodesShare() bool {
	if s.Sharing != "" {
		return s.Sharing == SharingCluster
	}
	return s.HasManagementAPI() || s.NotSticky
}

// Leg is what one MQTT connection reaches: a cluster whose nodes share messages, or one node of any other cluster.
type Leg struct {
	Cluster ClusterID `cbor:"1,keyasint"`
	Node    NodeID    `cbor:"2,keyasint,omitempty"` // 0 where the nodes share messages
}

// LegOf returns the leg that reaches the sessions of a node.
func (c *Cluster) LegOf(node NodeID) Leg {
	if c.Spec.NodesShare() {
		node = 0
	}
	return Leg{Cluster: c.ID, Node: node}
}

// Legs returns the legs that together reach every session once. Nodes without an address have no sessions.
func (c *Cluster) Legs() (legs []Leg) {
	for i := range c.Nodes {
		if c.Nodes[i].Address != "" {
			legs = append(legs, c.LegOf(c.Nodes[i].ID))
		}
	}
	return slices.Compact(legs)
}

// In reports whether a list has the name, or AllClusters.
func (n ClusterName) In(list []ClusterName) bool {
	return slices.Contains(list, AllClusters) || slices.Contains(list, n)
}

// LegsOf returns the legs of the listed clusters. It adds no standby, because a leg receives credentials.
func (t *Topology) LegsOf(clusters []ClusterName) (legs []Leg) {
	for _, c := range t.Clusters {
		if c.Name.In(clusters) {
			legs = append(legs, c.Legs()...)
		}
	}
	return legs
}

// LegName returns "cluster" or "cluster/node", for people.
func (t *Topology) LegName(leg Leg) string {
	c := t.ClusterByID(leg.Cluster)
	if c == nil {
		return "a removed cluster"
	}
	if n, ok := c.Node(leg.Node); ok {
		return string(c.Name) + "/" + string(n.Name)
	}
	return string(c.Name)
}
