package raftstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/fnv"

	"github.com/hashicorp/raft"
)

// Compactor bounds the log in bytes. Raft itself counts entries, and one of them may have a megabyte. It also raises
// Raft's counts with the size of the tables, so that snapshots cost the same for each entry however large they are.
type Compactor struct {
	Store *Store
	// MinBytes is how many bytes of log make a snapshot due at the earliest; 0 stands for 64 MiB.
	MinBytes uint64
	// MinEntries is how many entries make a snapshot due at the earliest; 0 stands for 8192.
	MinEntries uint64
	// Gateway is the id of this gateway. It spreads the snapshots of several gateways, so that they do not all write at one time.
	Gateway string
	// Records returns how many records the tables have.
	Records func() int
}

const (
	minLogBytes   = 64 << 20
	minLogEntries = 8192
	// snapshotBytesPerEntry is how many bytes of snapshot one small entry may cause. That is far less than the pages that
	// its own commit writes. It allows one entry for about 20 records, which bounds what a restart must apply.
	snapshotBytesPerEntry = 512
	// bytesPerRecord is a little less than what binding a device takes in the log, 29 bytes with a key of 24. So a growing fleet writes fewer
	// records in snapshots than it writes bindings, however large it is. And a restart never finds more bindings after its snapshot than there
	// are records, which it applies in about the time that restoring takes.
	bytesPerRecord = 24
	// trailingShare is how many times the snapshot limit stays in the log after a snapshot, so that a gateway that restores a snapshot, or has to
	// go back to an older one, finds the entries that follow.
	trailingShare = 2
	// minTrailing entries stay whatever their size. Without any, a restart can fail (hashicorp/raft issue 86).
	minTrailing = 64
)

// Node is what a Compactor needs of a *raft.Raft.
type Node interface {
	ReloadableConfig() raft.ReloadableConfig
	ReloadConfig(raft.ReloadableConfig) error
	Snapshot() raft.SnapshotFuture
}

// Compact tells Raft after how many entries a snapshot is due and how many to keep, which is at most maxTrailing beside
// small tables. It takes a snapshot if the log has grown to its limit in bytes, and returns when that
// snapshot is written or ctx ends.
func (c *Compactor) Compact(ctx context.Context, node Node, maxTrailing uint64) error {
	last := c.Store.Snapshots.Latest()
	limit := snapshotLimit(cmp.Or(c.MinBytes, minLogBytes), last.Size, c.Records())
	due, keep := cmp.Or(c.MinEntries, minLogEntries), maxTrailing
	if scaled := snapshotLimit(0, last.Size, c.Records()) / snapshotBytesPerEntry; scaled > due {
		due, keep = scaled, max(keep, trailingShare*scaled)
	}
	if n, known := c.Store.Log.sizes.within(trailingShare * limit); known {
		keep = min(max(n, minTrailing), keep)
	} // otherwise, as after a start, the log stays as it was cut before
	if rc := node.ReloadableConfig(); keep < rc.TrailingLogs*7/8 || keep > rc.TrailingLogs || due != rc.SnapshotThreshold {
		rc.TrailingLogs, rc.SnapshotThreshold = keep, due
		if err := node.ReloadConfig(rc); err != nil {
			return fmt.Errorf("set trailing logs: %w", err)
		}
	}
	if c.Store.Log.BytesAfter(last.Index) < stagger(c.Gateway, limit) || c.Store.Health().Stalled() {
		return nil
	}
	if err := takeSnapshot(ctx, node); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return fmt.Errorf("take snapshot: %w", err)
	}
	return nil
}

// snapshotLimit returns how many bytes of log make a snapshot due: as many as the last snapshot had, so that the disk writes at most as much for
// snapshots as for the log.
func snapshotLimit(minBytes uint64, lastSnapshot int64, records int) uint64 {
	return max(minBytes, uint64(lastSnapshot), bytesPerRecord*uint64(records))
}

// stagger lowers the limit by up to a quarter, depending on the gateway.
func stagger(gateway string, limit uint64) uint64 {
	h := fnv.New32a()
	h.Write([]byte(gateway))
	return limit - limit/4*uint64(h.Sum32()%1024)/1024
}

// takeSnapshot waits for the snapshot until ctx ends. Raft then finishes it all the same, and the goroutine that waits ends with it.
func takeSnapshot(ctx context.Context, node Node) error {
	done := make(chan error, 1)
	go func() { done <- node.Snapshot().Error() }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}
