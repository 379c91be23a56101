package route

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/turnout-mqtt/turnout/fsm"
)

// makeEvenCluster returns a cluster with rendezvous hashing whose nodes are named by a format, from 1. Their ids follow lastID.
func makeEvenCluster(format string, nodes int, lastID fsm.NodeID) *fsm.Cluster {
	c := &fsm.Cluster{ID: 1, Name: "west", Spec: fsm.ClusterSpec{Ring: fsm.FeaturesFourth.NewClusterRing()}}
	for i := 1; i <= nodes; i++ {
		name := fsm.NodeName(fmt.Sprintf(format, i))
		c.Nodes = append(c.Nodes, fsm.Node{ID: lastID + fsm.NodeID(i), Name: name, Address: "h:1", State: fsm.NodeUp})
	}
	return c
}

func listNodesInOrder(cv *clusterView, key string) (names []string) {
	cv.ring.walk(KeyHash([]byte(key)), func(i int) bool {
		names = append(names, string(cv.nodes[i].Name))
		return true
	})
	return names
}

func TestRendezvousSpreadsEvenly(t *testing.T) {
	hashes := make([]uint64, 100_000)
	for i := range hashes {
		hashes[i] = KeyHash(fmt.Appendf(nil, "meter-%06d", i))
	}
	worst := 0.0
	for _, format := range []string{"w%d", "emqx@10.20.7.%d"} {
		for nodes := 2; nodes <= 20; nodes++ {
			cv := newClusterView(nil, makeEvenCluster(format, nodes, 0))
			devices := make([]float64, nodes)
			for _, hash := range hashes {
				devices[cv.owner(hash).ID-1]++
			}
			for _, n := range devices {
				worst = max(worst, math.Abs(n*float64(nodes)/float64(len(hashes))-1))
			}
			if worst > 0.05 {
				t.Fatalf("%d nodes like %s get %v", nodes, format, devices)
			}
		}
	}
	t.Logf("largest distance from the mean: %.1f %%", 100*worst)
}

// Gateways of all releases must agree on these orders.
func TestEvenRingStandsStill(t *testing.T) {
	cv := newClusterView(nil, makeEvenCluster("w%d", 7, 0))
	for key, want := range map[string]string{
		"meter-1":  "w2 w5 w4 w7 w6 w1 w3",
		"meter-2":  "w1 w6 w4 w2 w7 w5 w3",
		"pump/Ü 1": "w5 w1 w6 w3 w4 w7 w2",
	} {
		if got := strings.Join(listNodesInOrder(cv, key), " "); got != want {
			t.Errorf("%q goes to %q, want %q", key, got, want)
		}
	}
}

// A node that leaves changes nothing among the others, and neither do new ids.
func TestEvenRingKeepsTheOrderOfOtherNodes(t *testing.T) {
	for _, nodes := range []int{2, 5, fsm.MaxClusterNodes} {
		smaller := makeEvenCluster("w%d", nodes, 1000)
		smaller.Nodes[0].Draining = true
		before, after := newClusterView(nil, makeEvenCluster("w%d", nodes, 0)), newClusterView(nil, smaller)
		for i := range 100 {
			key := fmt.Sprint("meter-", i)
			want := slices.DeleteFunc(listNodesInOrder(before, key), func(name string) bool { return name == "w1" })
			got := listNodesInOrder(after, key)
			if !slices.Equal(got, want) || len(slices.Compact(slices.Sorted(slices.Values(got)))) != nodes-1 {
				t.Fatalf("%s goes to %v, want %v", key, got, want)
			}
		}
	}
}

func TestEvenRingNeedsNoBuildAndNoAllocation(t *testing.T) {
	d := newDeciding(t, fsm.Policy{Kind: fsm.PolicyWeighted})
	d.west("meter-1")
	d.EditSpec(func(s *fsm.ClusterSpec) { s.Ring = fsm.FeaturesFourth.NewClusterRing() })
	v, err := NextView(d.last, d.Topology())
	if err != nil || !v.Complete() {
		t.Fatalf("the view waits for a ring: %v", err)
	}
	req := d.request("meter-1")
	if n := testing.AllocsPerRun(100, func() { Decide(v, req, d.cooling, MaxCandidates) }); n != 0 {
		t.Errorf("a decision allocates %v times", n)
	}
}

// BenchmarkStartAtTheLimits makes the first view of the largest topology.
func BenchmarkStartAtTheLimits(b *testing.B) {
	for name, ring := range map[string]fsm.RingSpec{
		"even": fsm.FeaturesFourth.NewClusterRing(), "upgrade": fsm.FeaturesThird.NewClusterRing(), "first": fsm.DefaultSpec().Ring,
		"default": fsm.Level7.NewClusterRing(),
	} {
		b.Run(name, func(b *testing.B) {
			topo := new(fsm.Topology)
			for i := range fsm.MaxClusters {
				c := makeEvenCluster("emqx@10.20.7.%d", fsm.MaxClusterNodes, fsm.NodeID(i*fsm.MaxClusterNodes))
				c.ID, c.Spec.Ring = fsm.ClusterID(i+1), ring
				topo.Clusters = append(topo.Clusters, c)
			}
			for b.Loop() {
				v, _ := NextView(nil, topo)
				v.WithRings(v.BuildRings(fsm.MaxClusters))
			}
		})
	}
}

// BenchmarkEvenRing finds the first three nodes of a device.
func BenchmarkEvenRing(b *testing.B) {
	for _, nodes := range []int{3, 20, fsm.MaxClusterNodes} {
		b.Run(fmt.Sprint(nodes), func(b *testing.B) {
			r := newClusterView(nil, makeEvenCluster("w%d", nodes, 0)).ring
			for hash := uint64(0); b.Loop(); hash++ {
				found := 0
				r.walk(hash, func(int) bool { found++; return found < 3 })
			}
		})
	}
}
