package route

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cespare/xxhash/v2"

	"github.com/turnout-mqtt/turnout/fsm"
)

// TestOwnersAreThoseOfTheLibrary compares random rings with those of the library. Half of them use a hash function with few values, so that members
// meet at the same position.
func TestOwnersAreThoseOfTheLibrary(t *testing.T) {
	t.Parallel()
	const rings = 160
	refused := 0
	for seed := range uint64(rings) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		spec := fsm.DefaultSpec().Ring
		if rnd.IntN(3) > 0 {
			spec.Partitions = uint32(1 + rnd.IntN(6000))
			spec.Replication = uint32(1 + rnd.IntN(60))
			spec.LoadPercent = uint32(90 + rnd.IntN(111))
		}
		members := make([]fsm.NodeID, 0, fsm.MaxClusterNodes)
		last := fsm.NodeID(rnd.Uint64N(1 << (1 + rnd.IntN(40))))
		for range 1 + rnd.IntN(1+rnd.IntN(fsm.MaxClusterNodes)) {
			last += fsm.NodeID(1 + rnd.IntN(1+rnd.IntN(30)))
			members = append(members, last)
		}
		hash := xxhash.Sum64
		if seed%2 == 1 {
			zeros := 48 + rnd.IntN(12)
			hash = func(b []byte) uint64 { return xxhash.Sum64(b) >> zeros << zeros }
		}
		want, wantErr := libraryOwners(spec, members, hash)
		got, err := ringOwners(spec, members, hash)
		if (err != nil) != (wantErr != nil) || !slices.Equal(got, want) {
			t.Fatalf("seed %d: %+v with %d members: other owners than the library; errors %v, library %v", seed, spec, len(members), err, wantErr)
		}
		if err != nil {
			refused++
		}
	}
	if refused == 0 || refused > rings/2 {
		t.Errorf("%d of %d rings could not be built: the test compares too little", refused, rings)
	}
}

// BenchmarkBuildRing compares the library with our copy, for the ring of a new cluster.
func BenchmarkBuildRing(b *testing.B) {
	type compute func(fsm.RingSpec, []fsm.NodeID, func([]byte) uint64) ([]uint16, error)
	for name, owners := range map[string]compute{"library": libraryOwners, "copy": ringOwners} {
		for _, n := range []int{3, 20, 50, fsm.MaxClusterNodes} {
			b.Run(fmt.Sprint(name, "/", n), func(b *testing.B) {
				members := make([]fsm.NodeID, n)
				for i := range members {
					members[i] = fsm.NodeID(1000 + i)
				}
				b.ReportAllocs()
				for b.Loop() {
					if _, err := owners(fsm.Level7.NewClusterRing(), members, xxhash.Sum64); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}

// The ring of a new cluster has no slack, and must still have room for all partitions, each way with the same owners.
func TestDefaultRingFitsEveryClusterSize(t *testing.T) {
	t.Parallel()
	spec := fsm.Level7.NewClusterRing()
	var members []fsm.NodeID
	for n := 1; n <= fsm.MaxClusterNodes; n++ {
		members = append(members, fsm.NodeID(n))
		owners, err := computeOwners(spec, members)
		if err != nil {
			t.Fatalf("%d nodes: %v", n, err)
		}
		if n > 20 {
			continue
		}
		if copied, _ := ringOwners(spec, members, xxhash.Sum64); !slices.Equal(owners, copied) {
			t.Errorf("%d nodes: the copy has other owners than the library", n)
		}
		shares := make([]float64, n)
		for _, owner := range owners {
			shares[owner] += float64(n) / float64(spec.Partitions)
		}
		if slices.Min(shares) < 0.94 || slices.Max(shares) > 1.01 {
			t.Errorf("%d nodes have the shares %.3f", n, shares)
		}
		t.Logf("%d nodes: %.3f to %.3f of the mean", n, slices.Min(shares), slices.Max(shares))
	}
}
