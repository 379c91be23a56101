package route

import (
	"github.com/cespare/xxhash/v2"

	"github.com/turnout-mqtt/turnout/fsm"
)

// The even ring, fsm.RingAlgorithm2, is rendezvous hashing (Thaler and Ravishankar 1998): each node gets a score for
// the device, and the highest score wins. All nodes have the same chance, and a node that comes or goes changes only
// its own devices. There is no table to build, so no device waits for it.

// newEvenRing hashes names, because ids change when a backup is restored into another cluster of gateways.
func newEvenRing(c *fsm.Cluster, members []fsm.NodeID) *ring {
	r := &ring{spec: c.Spec.Ring, members: members, seeds: make([]uint64, len(members))}
	for i, id := range members {
		r.seeds[i] = mix(xxhash.Sum64String(string(member(c, id).Name)))
	}
	return r
}

// The lowest byte of a score is the index of its member. This line does not compile if the index needs more.
const _ = uint8(fsm.MaxClusterNodes - 1)

// walkByScore is walk for the even ring: it visits the members by falling score.
func (r *ring) walkByScore(hash uint64, visit func(member int) bool) {
	var buf [fsm.MaxClusterNodes]uint64
	scores := buf[:len(r.seeds)]
	for i, seed := range r.seeds {
		scores[i] = mix(hash^seed)<<8 | 1<<63 | uint64(i) // the top bit keeps it above the 0 of a visited member
	}
	for range scores { // most walks end after a few members, so sorting would cost more
		var best uint64
		for _, score := range scores {
			best = max(best, score)
		}
		if !visit(int(uint8(best))) {
			return
		}
		scores[uint8(best)] = 0
	}
}
