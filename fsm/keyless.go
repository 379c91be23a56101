package fsm

import "slices"

// NoteKeyless sets [Node.Keyless]. It changes no version, and is not part of the history of changes.
type NoteKeyless struct {
	Node NodeID `cbor:"1,keyasint"`
}

// Kind implements Command.
func (*NoteKeyless) Kind() Kind { return KindNoteKeyless }

func (*NoteKeyless) features() Features { return Level7 }

// Validate implements Command.
func (*NoteKeyless) Validate() error { return nil }

// HasKeyless reports whether any node has [Node.Keyless].
func (c *Cluster) HasKeyless() bool {
	return slices.ContainsFunc(c.Nodes, func(n Node) bool { return n.Keyless })
}

// LacksKeylessNote reports whether a NoteKeyless for a node would change the tables.
func (t *Topology) LacksKeylessNote(id NodeID) bool {
	c := t.ClusterOfNode(id)
	if c == nil || t.Features < Level7 {
		return false
	}
	n, _ := c.Node(id)
	return !n.Keyless
}

func (t *Tables) applyNoteKeyless(index uint64, c *NoteKeyless) Result {
	if topo := t.topo.Load(); topo.LacksKeylessNote(c.Node) {
		cluster, next := *topo.ClusterOfNode(c.Node), topo.edit(index)
		cluster.Nodes = slices.Clone(cluster.Nodes)
		cluster.Nodes[slices.IndexFunc(cluster.Nodes, func(n Node) bool { return n.ID == c.Node })].Keyless = true
		next.setCluster(&cluster)
		t.topo.Store(next)
	}
	return Result{Item: -1}
}
