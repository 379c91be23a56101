package fsm

// The algorithms that give a device key its order of nodes.
const (
	// RingAlgorithm1 is buraksezer/consistent v1.0.0 over xxhash64.
	RingAlgorithm1 = 1
	// RingAlgorithm2 is rendezvous hashing over the names of the nodes. It gives all nodes the same share, and has no
	// parameters. It needs FeaturesFourth.
	RingAlgorithm2 = 2
)

// RingSpec fixes the consistent hash of a cluster. All gateways must compute the same owners, so every input of the
// computation is replicated here.
type RingSpec struct {
	Algorithm uint8 `cbor:"1,keyasint"`

	// Only for RingAlgorithm1.
	Partitions  uint32 `cbor:"2,keyasint"` // at least 20 for each possible member
	Replication uint32 `cbor:"3,keyasint"` // points of one member on the ring
	LoadPercent uint32 `cbor:"4,keyasint"` // bound of a member's share of the mean, 100–200; below 110 it needs Level7
}

// NewClusterRing returns the ring of a new cluster: an even one, as far as all gateways accept it at this level.
func (f Features) NewClusterRing() RingSpec {
	if f < FeaturesFourth {
		return RingSpec{Algorithm: RingAlgorithm1, Partitions: 16381, Replication: 1000, LoadPercent: 110}
	}
	if f < Level7 {
		return RingSpec{Algorithm: RingAlgorithm2}
	}
	return RingSpec{Algorithm: RingAlgorithm1, Partitions: 4093, Replication: 100, LoadPercent: 100}
}

// hasTightLoad reports whether the ring bounds the load of a node more tightly than releases before Level7 accept.
func (r RingSpec) hasTightLoad() bool { return r.Algorithm == RingAlgorithm1 && r.LoadPercent < 110 }

// WithEvenRing returns a copy of the cluster that uses RingAlgorithm2.
func (c *Cluster) WithEvenRing() *Cluster {
	even := *c
	even.Spec.Ring = RingSpec{Algorithm: RingAlgorithm2}
	return &even
}

// switchToEvenRing gives an existing cluster RingAlgorithm2.
func (t *Tables) switchToEvenRing(index uint64, name ClusterName) {
	next := t.topo.Load().edit(index)
	cluster := next.Cluster(name).WithEvenRing()
	cluster.Version = index
	next.setCluster(cluster)
	t.topo.Store(next)
}

func (r *RingSpec) validate() error {
	switch {
	case *r == RingSpec{Algorithm: RingAlgorithm2}:
	case r.Algorithm != RingAlgorithm1:
		return invalid("ring.algorithm", "must be %d, or %d without partitions, replication and load_percent",
			RingAlgorithm1, RingAlgorithm2)
	case r.Partitions < 20*MaxClusterNodes || r.Partitions > 65536:
		return invalid("ring.partitions", "must be %d to 65536", 20*MaxClusterNodes)
	case r.Replication < 1 || r.Replication > 1000:
		return invalid("ring.replication", "must be 1 to 1000")
	case r.LoadPercent < 100 || r.LoadPercent > 200:
		return invalid("ring.load_percent", "must be 100 to 200")
	}
	return nil
}
