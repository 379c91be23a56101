package route

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
)

// View is everything that a decision needs besides the device's record. It is immutable: each change of the topology makes a new one, and so do rings
// that have been built since.
type View struct {
	Topology *fsm.Topology
	Identity *Identity // nil until the tables hold a template that can be parsed

	clusters map[fsm.ClusterID]*clusterView
	weighted []*clusterView // clusters that the weighted policy may choose, by id
	policy   *clusterView   // the cluster that the policy for unknown devices names, nil when it does not exist
	waiting  int            // clusters whose ring is not built yet
	rules    *Rules         // nil without rules, and while they are not compiled
	targets  []ruleTarget   // where each of the rules leads
}

// ruleTarget is the cluster and the node that a rule names, nil for none.
type ruleTarget struct {
	cluster *clusterView
	node    *fsm.Node
}

// clusterView is a cluster with its ring. Successive views share it while the cluster does not change.
type clusterView struct {
	cluster *fsm.Cluster
	ring    *ring       // an earlier one, or nil, while the current one is not built or cannot be built; nil without nodes
	nodes   []*fsm.Node // of ring.members; nil for a node that has left since the ring was built
	state   ringState
	placing bool // at least one node takes new bindings
}

// ringState says whether a cluster has the ring of its current nodes.
type ringState uint8

const (
	ringCurrent ringState = iota
	ringWaiting           // it is not built yet
	ringFailed            // it cannot be built
)

// NextView returns the view of a topology. It reuses what did not change from the view before, which is nil for the first one. An identity template
// that cannot be parsed keeps its previous value, and err says why. NextView builds no rings and compiles no rules, because event loops call it; see
// rings.go and rules_view.go.
func NextView(old *View, topo *fsm.Topology) (v *View, err error) {
	if old == nil {
		old = &View{}
	}
	v = &View{Topology: topo, Identity: old.Identity, clusters: make(map[fsm.ClusterID]*clusterView, len(topo.Clusters))}
	if template := topo.Settings.Identity; template != "" && (old.Identity == nil || old.Identity.String() != template) {
		id, parseErr := ParseIdentity(template)
		if parseErr != nil {
			err = fmt.Errorf("parse identity template: %w", parseErr)
		} else {
			v.Identity = id
		}
	}
	for _, c := range topo.Clusters {
		cv := old.clusters[c.ID]
		if cv == nil || cv.cluster != c {
			cv = newClusterView(cv, c)
		}
		v.clusters[c.ID] = cv
	}
	if old.rules != nil && old.rules.of == topo.Rules {
		v.rules = old.rules
	}
	v.index()
	return v, err
}

// index fills the fields that follow from clusters.
func (v *View) index() {
	v.weighted, v.policy, v.waiting = nil, nil, 0
	unknown := &v.Topology.Settings.Unknown
	for _, c := range v.Topology.Clusters {
		cv := v.clusters[c.ID]
		if c.Spec.Weight > 0 && cv.placing && !c.OnStandby {
			v.weighted = append(v.weighted, cv)
		}
		if unknown.Cluster == c.Name {
			v.policy = cv
		}
		if cv.state == ringWaiting {
			v.waiting++
		}
	}
	v.aimRules()
	slices.SortFunc(v.weighted, func(a, b *clusterView) int { return cmp.Compare(a.cluster.ID, b.cluster.ID) })
}

// newClusterView returns the view of a cluster with the old ring, which is out of date if the ring's inputs have changed.
// An even ring is cheap enough to be made at once.
func newClusterView(old *clusterView, c *fsm.Cluster) *clusterView {
	members, placing := ringMembers(c)
	cv := &clusterView{cluster: c, placing: placing}
	if len(members) == 0 {
		return cv
	}
	if c.Spec.Ring.Algorithm == fsm.RingAlgorithm2 {
		cv.setRing(newEvenRing(c, members))
		return cv
	}
	var r *ring
	if old != nil {
		r = old.ring
	}
	if !r.madeOf(c.Spec.Ring, members) {
		cv.state = ringWaiting
	}
	cv.setRing(r)
	return cv
}

func (cv *clusterView) setRing(r *ring) {
	if cv.ring = r; r == nil {
		return
	}
	cv.nodes = make([]*fsm.Node, len(r.members))
	for i, id := range r.members {
		cv.nodes[i] = member(cv.cluster, id)
	}
}

// ringMembers returns the nodes that belong on a cluster's ring: those that are not draining, or all when every node is draining. placing is whether
// they take new bindings.
func ringMembers(c *fsm.Cluster) (members []fsm.NodeID, placing bool) {
	for i := range c.Nodes {
		if !c.Nodes[i].Draining {
			members = append(members, c.Nodes[i].ID)
		}
	}
	if len(members) > 0 {
		return members, true
	}
	for i := range c.Nodes {
		members = append(members, c.Nodes[i].ID)
	}
	return members, false
}

// offRing reports whether a node has no place on the ring: it is draining, or newer than the ring.
func (cv *clusterView) offRing(id fsm.NodeID) bool {
	return cv.ring == nil || !slices.Contains(cv.ring.members, id)
}

// OutdatedRings counts the clusters that have an old ring, or none, because the current one could not be built.
func (v *View) OutdatedRings() int {
	outdated := 0
	for _, c := range v.clusters {
		if c.state == ringFailed {
			outdated++
		}
	}
	return outdated
}
