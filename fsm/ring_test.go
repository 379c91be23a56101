package fsm

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func rebalanceEvenly(name ClusterName) *StartMove {
	return &StartMove{Spec: MoveSpec{Rebalance: true, From: name, To: name, Rate: 1, Arrive: 1}, EvenRing: true}
}

// Gateways of older releases must never get a ring that they cannot compute.
func TestEvenRingNeedsItsLevel(t *testing.T) {
	put := &PutCluster{Name: "west", Spec: staticSpec("w1")}
	for level := range LatestFeatures + 1 {
		put.Spec.Ring = level.NewClusterRing()
		if err := put.Validate(); err != nil || FeaturesOf(put) > level.Allowed() {
			t.Errorf("at level %d a new cluster needs level %d: %v", level, FeaturesOf(put), err)
		}
	}
	if FeaturesOf(put) != Level7 {
		t.Errorf("older gateways would refuse the ring %+v", put.Spec.Ring)
	}
	goldenEntry(t, "entry-v1-tight-ring-PutCluster.hex", put)
	put.Spec.Ring, put.Spec.Standby = FeaturesFourth.NewClusterRing(), "east"
	for name, c := range map[string]Command{"even-cluster": put, "even-rebalance": rebalanceEvenly("west")} {
		entry, err := Encode(c)
		if err != nil || FeaturesOf(c) != FeaturesFourth {
			t.Fatalf("%s is of level %d: %v", name, FeaturesOf(c), err)
		}
		text := fmt.Appendf(nil, "%x\n", entry)
		if stored := goldenFile(t, name+".hex", func() []byte { return text }); !bytes.Equal(stored, text) {
			t.Errorf("%s is encoded as %s, was %s", name, text, stored)
		}
	}
}

func TestRebalanceSwitchesTheRing(t *testing.T) {
	w := populated(t)
	want := w.Topology().Cluster("west").WithEvenRing()
	want.Version = w.must(rebalanceEvenly("west")).Index
	if d := cmp.Diff(want, w.Topology().Cluster("west")); d != "" {
		t.Error(d)
	}
	w.must(&StartMove{Spec: rebalanceEvenly("east").Spec})
	w.refuse(rebalanceEvenly("east"), CodeInUse, "from", -1)
	if ring := w.Topology().Cluster("east").Spec.Ring; ring != DefaultSpec().Ring {
		t.Errorf("a rebalance from the log of an older release changed the ring to %+v", ring)
	}
}
