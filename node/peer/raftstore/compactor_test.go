package raftstore

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestSnapshotLimit(t *testing.T) {
	for _, c := range []struct {
		minimum uint64
		size    int64
		devices int
		want    uint64
	}{
		{minLogBytes, 0, 0, minLogBytes},
		{minLogBytes, minLogBytes - 1, 1_000_000, minLogBytes},
		{minLogBytes, minLogBytes + 1, 1_000_000, minLogBytes + 1},
		{minLogBytes, 150_000_000, 10_000_000, 240_000_000},
		{minLogBytes, 400_000_000, 10_000_000, 400_000_000},
	} {
		if got := snapshotLimit(c.minimum, c.size, c.devices); got != c.want {
			t.Errorf("snapshot of %d bytes, %d devices: %d, want %d", c.size, c.devices, got, c.want)
		}
	}
}

// Large tables are not written as a whole for a little log, but for about as much as it would take to bind all their records anew.
func TestSnapshotsWaitForLargeTables(t *testing.T) {
	const minimum, records = 8 << 10, 4000
	s, _ := openTest(t, Options{})
	node, stop := startNode(t, s, &recorder{}, 1000)
	defer stop()
	c := Compactor{Store: s, MinBytes: minimum, Gateway: "gateway", Records: func() int { return records }}
	fill := func(bytes uint64) {
		for s.Log.BytesAfter(s.Snapshots.Latest().Index) < bytes {
			apply(t, node, strings.Repeat("x", 200))
		}
	}
	compact := func() uint64 {
		t.Helper()
		if err := c.Compact(t.Context(), node, 1000); err != nil {
			t.Fatal(err)
		}
		return s.Snapshots.Latest().Index
	}
	fill(4 * minimum)
	if at := compact(); at != 0 {
		t.Errorf("a snapshot after %d bytes of log beside %d records", 4*minimum, records)
	}
	fill(bytesPerRecord * records)
	first := compact()
	if first == 0 {
		t.Fatalf("no snapshot after %d bytes of log beside %d records", bytesPerRecord*records, records)
	}
	if at := compact(); at != first {
		t.Error("another snapshot, and nothing was written since")
	}
}

// Small entries stay in the log, large ones only as far as they fit into the bound.
func TestTrailingLogsFollowTheirSize(t *testing.T) {
	const maxTrailing = 1000
	s, _ := openTest(t, Options{})
	node, stop := startNode(t, s, &recorder{}, maxTrailing)
	defer stop()
	c := Compactor{Store: s, MinBytes: 1 << 20, Records: func() int { return 0 }}
	for range 3 * minTrailing {
		apply(t, node, strings.Repeat("x", 20<<10))
	}
	if err := c.Compact(t.Context(), node, maxTrailing); err != nil {
		t.Fatal(err)
	}
	if n := node.ReloadableConfig().TrailingLogs; n < minTrailing || n > trailingShare<<20/(20<<10) {
		t.Errorf("%d entries of 20 KiB stay in the log", n)
	}
}

// After a start the sizes of entries before the newest snapshot are unknown. They stay, because an older snapshot may need them.
func TestLogStaysAfterRestart(t *testing.T) {
	const maxTrailing = 1000
	s, _ := openTest(t, Options{})
	node, stop := startNode(t, s, &recorder{}, maxTrailing)
	for range 3 * minTrailing {
		apply(t, node, "entry")
	}
	if err := node.Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	stop()
	again, err := Open(copyOf(t, s.monitor.dir), Options{})
	if err != nil {
		t.Fatal(err)
	}
	node, stop = startNode(t, again, &recorder{}, maxTrailing)
	apply(t, node, "more")
	c := Compactor{Store: again, Records: func() int { return 0 }}
	if err := c.Compact(t.Context(), node, maxTrailing); err != nil {
		t.Fatal(err)
	}
	if n := node.ReloadableConfig().TrailingLogs; n != maxTrailing {
		t.Errorf("%d entries stay after a snapshot", n)
	}
	if err := node.Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	if first, err := again.Log.FirstIndex(); err != nil || first != 1 {
		t.Errorf("the log begins at %d, %v", first, err)
	}
	stop()
	if err := again.Close(); err != nil {
		t.Error(err)
	}
}

// Beside large tables, Raft's own snapshots are rare. The entries after one outlast the next, for a gateway that is
// still restoring it.
func TestSmallEntriesBesideLargeTables(t *testing.T) {
	const minimum, period = 4, 24
	s, _ := openTest(t, Options{})
	node, stop := startNode(t, s, &recorder{}, minimum)
	defer stop()
	rc := node.ReloadableConfig()
	rc.SnapshotThreshold = minimum
	if err := node.ReloadConfig(rc); err != nil {
		t.Fatal(err)
	}
	c := Compactor{Store: s, MinEntries: minimum, Records: func() int { return period * snapshotBytesPerEntry / bytesPerRecord }}
	if err := c.Compact(t.Context(), node, minimum); err != nil {
		t.Fatal(err)
	}
	rc = node.ReloadableConfig()
	rc.SnapshotInterval = 5 * time.Millisecond
	apply(t, node, "x")
	// A snapshot makes Raft read the new interval.
	if err := errors.Join(node.ReloadConfig(rc), node.Snapshot().Error()); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		before := s.Snapshots.Latest().Index
		for range period {
			apply(t, node, "x")
		}
		eventually(t, "the next snapshot", func() error {
			if s.Snapshots.Latest().Index == before {
				return errors.New("none yet")
			}
			return nil
		})
		if first, err := s.Log.FirstIndex(); err != nil || first > before+1 {
			t.Fatalf("the log begins at %d, the previous snapshot is of %d (%v)", first, before, err)
		}
		// Raft counts entries that it has stored and not applied yet.
		if list, err := s.Snapshots.List(); err != nil || list[0].Index-list[1].Index < period-1 {
			t.Fatalf("snapshots come too often: %v, %v", list, err)
		}
	}
}

func TestLongPrefixIsDeletedInChunks(t *testing.T) {
	s, _ := openTest(t, Options{})
	const far = 1 << 40 // as after a restore
	var entries []*raft.Log
	for _, index := range []uint64{1, deleteChunk, deleteChunk + 1, far, far + 1} {
		entries = append(entries, &raft.Log{Index: index, Term: 1})
	}
	log, _ := s.ForNode(nil)
	if err := errors.Join(log.StoreLogs(entries), log.DeleteRange(1, far)); err != nil {
		t.Fatal(err)
	}
	if first, err := log.FirstIndex(); err != nil || first != far+1 {
		t.Errorf("the log begins at %d, %v", first, err)
	}
}
