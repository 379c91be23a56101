package route

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/buraksezer/consistent"
	"github.com/cespare/xxhash/v2"

	"github.com/turnout-mqtt/turnout/fsm"
)

// maxLibraryWork bounds nodes² × points for the library, which sorts all points again after each node. It admits 20
// nodes with the default ring. Above it, a gateway with fsm.MaxClusters clusters would need minutes to start.
const maxLibraryWork = 20 * 20 * 100

// computeOwners returns the index of the member that owns each partition. Both ways give the same result.
func computeOwners(spec fsm.RingSpec, members []fsm.NodeID) ([]uint16, error) {
	if len(members)*len(members)*int(spec.Replication) > maxLibraryWork {
		return ringOwners(spec, members, xxhash.Sum64)
	}
	return libraryOwners(spec, members, xxhash.Sum64)
}

// libraryMember identifies a node to the library by its id. Ids are never reused, while addresses are.
type libraryMember fsm.NodeID

// String implements consistent.Member.
func (m libraryMember) String() string { return "n" + strconv.FormatUint(uint64(m), 10) }

type libraryHasher func([]byte) uint64

// Sum64 implements consistent.Hasher.
func (h libraryHasher) Sum64(b []byte) uint64 { return h(b) }

// libraryOwners asks buraksezer/consistent for the owners. members must be in ascending order.
func libraryOwners(spec fsm.RingSpec, members []fsm.NodeID, hash func([]byte) uint64) (owners []uint16, err error) {
	defer func() {
		if p := recover(); p != nil { // the library panics if the load leaves no room for all partitions
			owners, err = nil, fmt.Errorf("%v", p)
		}
	}()
	list := make([]consistent.Member, len(members))
	for i, id := range members {
		list[i] = libraryMember(id)
	}
	table := consistent.New(list, consistent.Config{
		Hasher: libraryHasher(hash), PartitionCount: int(spec.Partitions), ReplicationFactor: int(spec.Replication),
		Load: float64(spec.LoadPercent) / 100,
	})
	owners = make([]uint16, spec.Partitions)
	for p := range owners {
		i, _ := slices.BinarySearch(members, fsm.NodeID(table.GetPartitionOwner(p).(libraryMember)))
		owners[p] = uint16(i)
	}
	return owners, nil
}
