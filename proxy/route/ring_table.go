package route

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math"
	"math/bits"
	"slices"
	"strconv"

	"github.com/turnout-mqtt/turnout/fsm"
)

// errNoRoom means that the members may not own all partitions together.
var errNoRoom = errors.New("the load percentage leaves no room for all partitions")

// ringOwners gives each partition an owner: the first member behind the partition's hash on the circle that has room for one more. It computes what
// github.com/buraksezer/consistent v1.0.0 computes, which sorts the circle again after each member and so takes a hundred times as long for a large
// cluster. Only rings above maxLibraryWork use this copy, and a test compares the two.
func ringOwners(spec fsm.RingSpec, members []fsm.NodeID, hash func([]byte) uint64) ([]uint16, error) {
	c := newCircle(members, int(spec.Replication), hash)
	room := int(math.Ceil(float64(spec.Partitions) / float64(len(members)) * (float64(spec.LoadPercent) / 100)))
	load := make([]int, len(members))
	owners := make([]uint16, spec.Partitions)
	var key [8]byte
	for p := range owners {
		binary.LittleEndian.PutUint64(key[:], uint64(p))
		i := c.find(hash(key[:]))
		for tried := 0; load[c.positions[i].member] >= room; tried++ {
			if tried == len(c.positions) {
				return nil, errNoRoom
			}
			if i++; i == len(c.positions) {
				i = 0
			}
		}
		owners[p] = c.positions[i].member
		load[owners[p]]++
	}
	return owners, nil
}

// circle has the positions of all members in ascending order.
type circle struct {
	positions []position
	// first is where the positions with the same first bits begin. There are about as many such groups as positions, because hashes are spread
	// evenly: that makes sorting and finding quick.
	first []int32
	shift int // how far the first bits are from the last
}

// position is a place of a member on the circle.
type position struct {
	hash   uint64
	member uint16 // index into the list of members
}

// newCircle gives each member as many positions as replication says. If members meet at one hash, the last of them has all positions there.
func newCircle(members []fsm.NodeID, replication int, hash func([]byte) uint64) *circle {
	unsorted := make([]position, 0, len(members)*replication)
	c := &circle{positions: make([]position, cap(unsorted)), shift: 64 - bits.Len(uint(cap(unsorted)))}
	c.first = make([]int32, 1<<(64-c.shift)+1)
	name := make([]byte, 0, 32) // room for both numbers, so that no position allocates
	for m, id := range members {
		for r := range replication {
			name = append(strconv.AppendInt(name[:0], int64(r), 10), ":n"...)
			h := hash(strconv.AppendUint(name, uint64(id), 10))
			unsorted = append(unsorted, position{h, uint16(m)})
			c.first[h>>c.shift+1]++
		}
	}
	for g := 1; g < len(c.first); g++ {
		c.first[g] += c.first[g-1]
	}
	next := slices.Clone(c.first)
	for _, p := range unsorted {
		g := p.hash >> c.shift
		c.positions[next[g]] = p
		next[g]++
	}
	for g := 1; g < len(c.first); g++ {
		group := c.positions[c.first[g-1]:c.first[g]]
		slices.SortFunc(group, func(a, b position) int { return cmp.Or(cmp.Compare(a.hash, b.hash), cmp.Compare(b.member, a.member)) })
		for i := 1; i < len(group); i++ {
			if group[i].hash == group[i-1].hash {
				group[i].member = group[i-1].member
			}
		}
	}
	return c
}

// find returns the first position at or behind a hash.
func (c *circle) find(hash uint64) int {
	i := int(c.first[hash>>c.shift])
	for i < len(c.positions) && c.positions[i].hash < hash {
		i++
	}
	if i == len(c.positions) {
		return 0
	}
	return i
}
