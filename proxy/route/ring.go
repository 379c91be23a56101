package route

import (
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/turnout-mqtt/turnout/fsm"
)

// ring is the consistent hash ring of one cluster: it says which node owns which partition. It is computed from replicated values alone, so every
// gateway has the same one. A golden test fails when the owners change. A ring is immutable.
type ring struct {
	spec    fsm.RingSpec
	members []fsm.NodeID // ascending
	owners  []uint16     // partition → index into members
	seeds   []uint64     // of the members, in place of owners: see ring_even.go
}

// KeyHash returns the hash that places a device key on every ring.
func KeyHash(key []byte) uint64 { return xxhash.Sum64(key) }

// buildRing computes the owners for fsm.RingAlgorithm1. members must be in ascending order; without members the ring is nil.
func buildRing(spec fsm.RingSpec, members []fsm.NodeID) (*ring, error) {
	if len(members) == 0 {
		return nil, nil
	}
	if spec.Algorithm != fsm.RingAlgorithm1 {
		return nil, fmt.Errorf("build ring: unknown algorithm %d", spec.Algorithm)
	}
	owners, err := computeOwners(spec, members)
	if err != nil {
		return nil, fmt.Errorf("build ring: %w", err)
	}
	return &ring{spec: spec, members: members, owners: owners}, nil
}

// madeOf reports whether the ring was built from these values.
func (r *ring) madeOf(spec fsm.RingSpec, members []fsm.NodeID) bool {
	return r != nil && r.spec == spec && slices.Equal(r.members, members)
}

// walk calls visit with the index of each member once, until visit returns false. It begins with the owner of the hash's partition and goes on with
// the owners of the partitions that follow.
func (r *ring) walk(hash uint64, visit func(member int) bool) {
	if r.seeds != nil {
		r.walkByScore(hash, visit)
		return
	}
	var seen [(fsm.MaxClusterNodes + 63) / 64]uint64
	left := len(r.members)
	n := uint64(len(r.owners))
	start := hash % n
	for i := uint64(0); i < n && left > 0; i++ {
		p := start + i
		if p >= n {
			p -= n
		}
		m := r.owners[p]
		if seen[m/64]&(1<<(m%64)) != 0 {
			continue
		}
		seen[m/64] |= 1 << (m % 64)
		left--
		if !visit(int(m)) {
			return
		}
	}
	for m := 0; m < len(r.members) && left > 0; m++ { // members that own no partition
		if seen[m/64]&(1<<(m%64)) == 0 {
			left--
			if !visit(m) {
				return
			}
		}
	}
}
