package fsm

import (
	"math"
	"slices"
)

// renumber makes of the tables of another cluster of gateways some that running gateways can tell from their own: every id of a cluster or a node goes
// behind the last that they gave, and every version becomes index. Otherwise a binding that is on its way, a session or a conditional write of before
// would be taken for one of the cluster, the node or the record that has the same number by chance. Gateways that gave no ids yet leave all ids as they are,
// and so the rings.
func (p *pinned) renumber(onto *Topology, index uint64) error {
	if uint64(p.topo.lastCluster)+uint64(onto.lastCluster) > math.MaxUint32 || uint64(p.topo.lastNode)+uint64(onto.lastNode) > math.MaxUint32 {
		return NewError(CodeInvalid, "", "no cluster or node ids would be left")
	}
	cluster := func(id ClusterID) ClusterID {
		if id == 0 {
			return 0
		}
		return id + onto.lastCluster
	}
	node := func(id NodeID) NodeID {
		if id == 0 {
			return 0
		}
		return id + onto.lastNode
	}
	topo := newTopology(p.topo.head())
	topo.lastCluster += onto.lastCluster
	topo.lastNode += onto.lastNode
	topo.Gateways = p.topo.Gateways
	topo.SharedTopics = p.topo.SharedTopics // mergeSharedTopics drops their members
	if p.topo.Rules != nil {
		rules := slices.Clone(p.topo.Rules.Items)
		for i := range rules {
			rules[i].Version = index
		}
		topo.Rules = &Rules{Items: rules, Version: index}
	}
	for _, old := range p.topo.Clusters {
		c := *old
		c.ID, c.Version, c.NodesVersion = cluster(c.ID), index, index
		c.Nodes = slices.Clone(c.Nodes)
		for i := range c.Nodes {
			c.Nodes[i].ID, c.Nodes[i].Version = node(c.Nodes[i].ID), index
		}
		c.Former = slices.Clone(c.Former)
		for i := range c.Former {
			c.Former[i].ID = node(c.Former[i].ID)
		}
		topo.setCluster(&c)
	}
	for _, old := range p.topo.Applications {
		a := old.Clone()
		for i, l := range a.Legs {
			a.Legs[i].Leg = Leg{Cluster: cluster(l.Leg.Cluster), Node: node(l.Leg.Node)}
		}
		topo.Applications = append(topo.Applications, a)
	}
	p.topo = topo
	p.devices.rewrite(func(r row) row {
		r.cluster, r.pin, r.binding, r.version = cluster(r.cluster), node(r.pin), node(r.binding), index
		r.moved.Cluster, r.moved.Node = cluster(r.moved.Cluster), node(r.moved.Node)
		r.trail = r.trail.rewrite(func(s *trailStep) {
			s.from, s.to = Place{cluster(s.from.Cluster), node(s.from.Node)}, Place{cluster(s.to.Cluster), node(s.to.Node)}
		})
		for i, h := range r.others.All() {
			r.others = r.others.with(i, TenantHome{h.Tenant, cluster(h.Cluster), node(h.Node)})
		}
		r.sessions = r.sessions.rewrite(func(s *StoredSession) {
			s.At = Place{cluster(s.At.Cluster), node(s.At.Node)}
			for i, l := range s.Left {
				s.Left[i].Place = Place{cluster(l.Cluster), node(l.Node)}
			}
		})
		return r
	})
	return nil
}

// rewrite changes all rows.
func (t *deviceTable) rewrite(change func(row) row) {
	for s := (scan{table: t}); s.load(); { // a copy of each page, so that its rows may change
		for i := range s.page.n() {
			b := s.page.record(i)
			old, _ := recordRow(b)
			if r := change(old); r != old {
				t.put(keyIn(b), r)
			}
		}
	}
}
