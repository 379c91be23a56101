package fsm

import (
	"cmp"
	"maps"
	"slices"
)

// Topology is everything in the tables but the devices: clusters with their nodes, settings and the roster. It is immutable; each
// change makes a new one. Slices and maps reached through it must not be changed.
type Topology struct {
	// Index is the Raft index of the change that made this topology; rings and other derived state are keyed by it.
	Index    uint64
	Settings Settings
	// Features is what all gateways of the cluster know (feature.go), Day the replicated day (expire.go).
	Features Features
	Day      Day
	// Clusters are sorted by name, Gateways by id.
	Clusters []*Cluster
	Gateways []Gateway
	Rules    *Rules // nil until the first rule was written
	// Rebalance is the latest rebalance of the gateways. Level7.
	Rebalance Rebalance
	// Applications are the persistent sessions of application listeners, sorted by id.
	Applications []*Application
	// SharedTopics are sorted by id, so the oldest is first. Of two that overlap, one has all clusters of the other. Level7.
	SharedTopics []*SharedTopic

	expired     uint32         // bindings that expired on Day
	ruleByHash  map[uint32]int // Tenant.RuleHash → position in Rules
	carrying    int            // clusters with CarrySessions
	lastCluster ClusterID
	lastNode    NodeID
	lastShared  uint64 // the largest SharedTopic.ID that was ever given
	byID        map[ClusterID]*Cluster
	nodes       nodeIndex
	replicated  *Topology // see Replicated; nil in the tables themselves
}

// Cluster finds a cluster by name, nil if there is none.
func (t *Topology) Cluster(name ClusterName) *Cluster {
	i, ok := slices.BinarySearchFunc(t.Clusters, name, func(c *Cluster, n ClusterName) int { return cmp.Compare(c.Name, n) })
	if !ok {
		return nil
	}
	return t.Clusters[i]
}

// ClusterByID finds a cluster by id, nil if there is none.
func (t *Topology) ClusterByID(id ClusterID) *Cluster { return t.byID[id] }

// ClusterOfNode returns the cluster that a node is a member of, nil when the node is gone.
func (t *Topology) ClusterOfNode(id NodeID) *Cluster { return t.nodes.find(id) }

// Gateway finds a row of the roster.
func (t *Topology) Gateway(id GatewayID) (Gateway, bool) {
	i, ok := slices.BinarySearchFunc(t.Gateways, id, func(g Gateway, id GatewayID) int { return cmp.Compare(g.ID, id) })
	if !ok {
		return Gateway{}, false
	}
	return t.Gateways[i], true
}

// edit returns a copy that shares its rows with t. Rows are replaced, never changed in place.
func (t *Topology) edit(index uint64) *Topology {
	n := *t
	n.Index, n.replicated = index, nil
	n.Clusters = slices.Clone(t.Clusters)
	n.Gateways = slices.Clone(t.Gateways)
	n.byID = maps.Clone(t.byID)
	n.nodes = maps.Clone(t.nodes)
	return &n
}

// setCluster puts or replaces a cluster, by id.
func (t *Topology) setCluster(c *Cluster) {
	t.dropNodes(t.byID[c.ID])
	t.countCarrying(t.byID[c.ID], -1)
	t.countCarrying(c, 1)
	i, found := slices.BinarySearchFunc(t.Clusters, c.Name, func(x *Cluster, n ClusterName) int { return cmp.Compare(x.Name, n) })
	if found {
		t.Clusters[i] = c
	} else {
		t.Clusters = slices.Insert(t.Clusters, i, c)
	}
	t.byID[c.ID] = c
	t.nodes.set(c.Nodes, c)
}

func (t *Topology) removeCluster(c *Cluster) {
	t.dropNodes(c)
	t.countCarrying(c, -1)
	delete(t.byID, c.ID)
	t.Clusters = slices.DeleteFunc(t.Clusters, func(x *Cluster) bool { return x.ID == c.ID })
}

func (t *Topology) dropNodes(c *Cluster) {
	if c == nil {
		return
	}
	t.nodes.set(c.Nodes, nil)
}

func (t *Topology) setGateway(g Gateway) {
	i, found := slices.BinarySearchFunc(t.Gateways, g.ID, func(x Gateway, id GatewayID) int { return cmp.Compare(x.ID, id) })
	if found {
		t.Gateways[i] = g
	} else {
		t.Gateways = slices.Insert(t.Gateways, i, g)
	}
}

// topologyHead is what a snapshot says of a Topology before its rows.
type topologyHead struct {
	Index       uint64    `cbor:"1,keyasint"`
	Settings    Settings  `cbor:"2,keyasint"`
	LastCluster ClusterID `cbor:"3,keyasint"`
	LastNode    NodeID    `cbor:"4,keyasint"`
	Clusters    int       `cbor:"5,keyasint"` // rows that follow
	Gateways    int       `cbor:"6,keyasint"` // rows that follow those
	Features    Features  `cbor:"7,keyasint,omitempty"`
	Day         Day       `cbor:"8,keyasint,omitempty"`
	Expired     uint32    `cbor:"9,keyasint,omitempty"`
	Rebalance   Rebalance `cbor:"30,keyasint,omitzero"`
	Rules       bool      `cbor:"19,keyasint,omitempty"` // a part with the routing rules follows the gateways

	Applications int    `cbor:"20,keyasint,omitempty"` // rows between the gateways and the rules
	SharedTopics int    `cbor:"21,keyasint,omitempty"` // rows after the applications
	LastShared   uint64 `cbor:"22,keyasint,omitempty"`
}

func newTopology(h topologyHead) *Topology {
	return &Topology{
		Index: h.Index, Settings: h.Settings, lastCluster: h.LastCluster, lastNode: h.LastNode, Rebalance: h.Rebalance,
		Features: h.Features, Day: h.Day, expired: h.Expired, lastShared: h.LastShared,
		byID: map[ClusterID]*Cluster{}, nodes: nodeIndex{},
	}
}

func (t *Topology) head() topologyHead {
	return topologyHead{
		Index: t.Index, Settings: t.Settings, LastCluster: t.lastCluster, LastNode: t.lastNode, Rebalance: t.Rebalance,
		Clusters: len(t.Clusters), Gateways: len(t.Gateways), Features: t.Features, Day: t.Day, Expired: t.expired,
		Rules: t.Rules != nil, Applications: len(t.Applications), SharedTopics: len(t.SharedTopics), LastShared: t.lastShared,
	}
}

// parts hands out the topology piece by piece: head, clusters, gateways, applications, shared topics, and the routing
// rules if there ever were any. Snapshots and the checksum are made of it.
func (t *Topology) parts(visit func(v any) error) error {
	if err := visit(t.head()); err != nil {
		return err
	}
	for _, c := range t.Clusters {
		if err := visit(c); err != nil {
			return err
		}
	}
	for i := range t.Gateways {
		if err := visit(&t.Gateways[i]); err != nil {
			return err
		}
	}
	for _, a := range t.Applications {
		if err := visit(a); err != nil {
			return err
		}
	}
	for _, s := range t.SharedTopics {
		if err := visit(s); err != nil {
			return err
		}
	}
	if t.Rules != nil {
		return visit(t.Rules)
	}
	return nil
}

// readTopology is the inverse of parts. It refuses what Apply could not have made: ids that were never given, or twice, and rows
// out of order.
func readTopology(next func(v any) error) (*Topology, error) {
	var h topologyHead
	if err := next(&h); err != nil {
		return nil, err
	}
	if h.Clusters < 0 || h.Clusters > MaxClusters || h.Gateways < 0 || h.Gateways > MaxGateways {
		return nil, NewError(CodeInvalid, "", "snapshot counts more clusters or gateways than there can be")
	}
	t := newTopology(h)
	for i := range h.Clusters {
		c := new(Cluster)
		if err := next(c); err != nil {
			return nil, err
		}
		if i > 0 && t.Clusters[i-1].Name >= c.Name || !t.fits(c) {
			return nil, NewError(CodeInvalid, "", "snapshot holds clusters or nodes that contradict each other")
		}
		t.setCluster(c)
	}
	for i := range h.Gateways {
		var g Gateway
		if err := next(&g); err != nil {
			return nil, err
		}
		if i > 0 && t.Gateways[i-1].ID >= g.ID {
			return nil, NewError(CodeInvalid, "", "snapshot holds gateways out of order")
		}
		t.Gateways = append(t.Gateways, g)
	}
	if err := t.readApplications(h.Applications, next); err != nil {
		return nil, err
	}
	if err := t.readSharedTopics(h.SharedTopics, next); err != nil {
		return nil, err
	}
	if h.Rules {
		t.Rules = new(Rules)
		if err := next(t.Rules); err != nil {
			return nil, err
		}
		if len(t.Rules.Items) > MaxRules {
			return nil, NewError(CodeInvalid, "", "snapshot holds more routing rules than there can be")
		}
		t.indexRules()
	}
	return t, nil
}

// fits reports whether the ids of a cluster and its nodes were given and are not taken.
func (t *Topology) fits(c *Cluster) bool {
	if c.ID == 0 || c.ID > t.lastCluster || t.byID[c.ID] != nil || len(c.Nodes) > MaxClusterNodes {
		return false
	}
	var last NodeID
	for _, n := range c.Nodes {
		if n.ID <= last || n.ID > t.lastNode || t.nodes.find(n.ID) != nil {
			return false
		}
		last = n.ID
	}
	for _, n := range c.Former {
		if n.ID == 0 || n.ID > t.lastNode || t.nodes.find(n.ID) != nil || slices.ContainsFunc(c.Nodes, func(m Node) bool { return m.ID == n.ID }) {
			return false
		}
	}
	return len(c.Former) <= MaxClusterNodes
}
