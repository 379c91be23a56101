package peer

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/datadir"
	"github.com/turnout-mqtt/turnout/node/peer/durable"
	"github.com/turnout-mqtt/turnout/node/peer/raftstore"
)

// written makes the files of a gateway that stopped: snapshots, a log behind them, term and vote. It returns the data directory and the
// checksum that the tables had.
func written(t *testing.T) (*gateway, fsm.Checksum) {
	t.Helper()
	f := newFleet(t, 1)
	f.tune = func(c *raft.Config) { c.TrailingLogs = 1000 }
	g := f.add()
	f.ready()
	levelIs(t, fsm.LatestFeatures, g) // after which nothing is written unasked
	for round := range 3 {
		for i := range 10 {
			mustPropose(t, g, block(fmt.Sprint("d", round, "-", i)))
		}
		if round < 2 {
			if err := g.raft.Load().Snapshot().Error(); err != nil {
				t.Fatal(err)
			}
		}
	}
	sum := g.tables.Status().Checksum
	g.stop()
	if err := durable.Remove(filepath.Join(datadir.RaftDir(g.opts.DataDir), "ballast")); err != nil { // large, and copied often
		t.Fatal(err)
	}
	return g, sum
}

func copyOf(t *testing.T, dir string) string {
	t.Helper()
	to := filepath.Join(t.TempDir(), "data")
	if err := os.CopyFS(to, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	return to
}

// newestSnapshotDir returns the directory of the newest snapshot of a gateway that does not run.
func newestSnapshotDir(t *testing.T, dataDir string) string {
	t.Helper()
	data, err := raftstore.Inspect(datadir.RaftDir(dataDir))
	if err != nil || data.Snapshot.ID == "" {
		t.Fatalf("snapshot %+v, %v", data.Snapshot, err)
	}
	return filepath.Join(datadir.RaftDir(dataDir), "snapshots", data.Snapshot.ID)
}

// A gateway whose newest snapshot is damaged starts from the one before, says so, and comes to the same tables.
func TestDamagedSnapshotIsGoneAround(t *testing.T) {
	t.Parallel()
	g, sum := written(t)
	newest := newestSnapshotDir(t, g.opts.DataDir)
	if err := os.Truncate(filepath.Join(newest, "state.bin"), 20); err != nil {
		t.Fatal(err)
	}
	g.open()
	if text := alarmOn(t, g, alarmSnapshot); !strings.Contains(text, filepath.Base(newest)) {
		t.Errorf("alarm %q", text)
	}
	eventually(t, "same tables", func() error {
		if s := g.tables.Status().Checksum; s != sum {
			return fmt.Errorf("%v at %d, want %v at %d", s, s.Index, sum, sum.Index)
		}
		return nil
	})
	// A snapshot of its own, and the damage is history.
	eventually(t, "ready", func() error {
		if !g.Ready() {
			return errors.New("not yet")
		}
		return nil
	})
	mustPropose(t, g, block("later"))
	if err := g.raft.Load().Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
	noAlarms(t, g)
	if _, err := os.Stat(filepath.Join(g.opts.DataDir, "raft", "damaged", filepath.Base(newest))); err != nil {
		t.Errorf("not put aside: %v", err)
	}
}

// A log that a crash left unfinished before anything was in it is no data.
func TestUnfinishedLogOfNewGateway(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 1)
	g := f.prepare()
	if err := os.MkdirAll(filepath.Join(g.opts.DataDir, "raft"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(g.opts.DataDir, "raft", "raft.db"), make([]byte, 5000), 0o600); err != nil {
		t.Fatal(err)
	}
	g.open()
	f.ready()
}

// The files of a gateway that runs are neither judged nor deleted.
func TestFilesInUse(t *testing.T) {
	t.Parallel()
	f := newFleet(t, 3) // alone it never becomes a member, so that its log could be taken for an unfinished one
	g := f.add()
	_, err := raftstore.Open(datadir.RaftDir(g.opts.DataDir), raftstore.Options{DiscardUnless: []string{g.path(datadir.FileClusterID)}})
	if err == nil || !strings.Contains(err.Error(), "locked by another process") {
		t.Errorf("opened beside a gateway that runs: %v", err)
	}
	if _, err := os.Stat(filepath.Join(g.opts.DataDir, "raft", "raft.db")); err != nil {
		t.Error(err)
	}
}
