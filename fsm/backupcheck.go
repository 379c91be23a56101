package fsm

import (
	"bytes"
	"io"
)

// InspectBackup is InspectSnapshot with the checks that every restore makes of a backup, whatever cluster of gateways
// it goes into. checkIdentity is that of [Rebase].
func InspectBackup(r io.Reader, checkIdentity func(string) error) (SnapshotInfo, error) {
	p, err := readSnapshot(r, LatestFeatures)
	if err != nil {
		return SnapshotInfo{}, err
	}
	return p.info(), p.topo.restorable(LatestFeatures, checkIdentity)
}

// CheckBackup makes the checks of InspectBackup without keeping the device records, so a running gateway needs no
// memory for a second table. The result has no ByCluster.
func CheckBackup(r io.Reader, checkIdentity func(string) error) (SnapshotInfo, error) {
	p, err := decodeSnapshot(r, LatestFeatures, new(rowCounter))
	if err != nil {
		return SnapshotInfo{}, err
	}
	info := p.info()
	info.ByCluster = nil
	return info, p.topo.restorable(LatestFeatures, checkIdentity)
}

// rowCounter adds rows to the size and the checksum of a device table without storing them.
type rowCounter struct {
	lastHash uint64
	lastKey  []byte
}

// count reports whether the row follows the one before in the order of a listing. Snapshots are written in that order,
// and it proves that no key comes twice.
func (c *rowCounter) count(t *deviceTable, key DeviceKey, r row) bool {
	hash := t.key.of(bytesOf(key))
	if hash < c.lastHash || hash == c.lastHash && bytes.Compare(bytesOf(key), c.lastKey) <= 0 {
		return false
	}
	c.lastHash, c.lastKey = hash, append(c.lastKey[:0], key...)
	t.n++
	t.sum += r.sum(key)
	return true
}
