package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// Backups writes and restores the backups of one gateway. Its methods may be called from any goroutine.
type Backups struct {
	tables *fsm.Tables
	dir    string
	slots  chan struct{} // one value for each backup being written

	restoring sync.Mutex // one restore at a time
}

// maxSaves are written at once: while one is written, every record that changes is kept twice in memory.
const maxSaves = 2

// ErrBusy says that too many backups or restores are running; nothing was begun.
var ErrBusy = errors.New("too many backups or restores are running")

// New returns the backups of these tables. dir is a directory for the files of a restore, which is created and deleted each time.
func New(tables *fsm.Tables, dir string) *Backups {
	return &Backups{tables: tables, dir: dir, slots: make(chan struct{}, maxSaves)}
}

// Save writes a backup of the tables as they are now. Writes to the tables continue meanwhile. The error is ErrBusy, an *fsm.Error, or that of w; then
// what w got is no backup.
func (b *Backups) Save(ctx context.Context, w io.Writer, h Header) error {
	select {
	case b.slots <- struct{}{}:
		defer func() { <-b.slots }()
	default:
		return ErrBusy
	}
	pinned, err := b.tables.Snapshot()
	if err != nil {
		return fmt.Errorf("pin tables: %w", err)
	}
	defer pinned.Release()
	out, err := newWriter(&boundWriter{ctx, w}, h)
	if err != nil {
		return err
	}
	return pinned.Persist(sink{out})
}

// boundWriter fails once its context ends.
type boundWriter struct {
	ctx context.Context
	w   io.Writer
}

// Write implements io.Writer.
func (b *boundWriter) Write(p []byte) (int, error) {
	if err := b.ctx.Err(); err != nil {
		return 0, err
	}
	return b.w.Write(p)
}

// sink lets tables persist into a backup. It implements raft.SnapshotSink.
type sink struct{ *writer }

// ID implements raft.SnapshotSink.
func (sink) ID() string { return "backup" }

// Close implements io.Closer and ends the backup.
func (s sink) Close() error { return s.finish() }

// Cancel implements raft.SnapshotSink. Without its trailer the backup is invalid.
func (sink) Cancel() error { return nil }

// Target is the Raft node into which a backup is restored.
type Target interface {
	// LastIndex returns the index of the last entry in the log.
	LastIndex() uint64
	// Barrier waits until the tables have every write that was acknowledged.
	Barrier(ctx context.Context) error
	// Install replaces the tables of all gateways, or returns [ErrStale].
	Install(ctx context.Context, s *Snapshot) error
}

// RestoreOptions adjust a restore.
type RestoreOptions struct {
	DryRun       bool // do everything but the last step
	OtherCluster bool // accept a backup of another cluster of gateways
	// ResumeSharedTopics is that of [fsm.Rebase].
	ResumeSharedTopics bool
	// CheckIdentity checks the identity template in the backup, whose form this package does not know; nil accepts any.
	CheckIdentity func(string) error
	Author        *fsm.Author // for the history of changes; nil writes no entry
	// Inspect may be nil. It reads the tables that the restore would install, and its error ends the restore.
	Inspect func(*fsm.Tables) error
}

// Report describes what was restored, or would be.
type Report struct {
	Header Header
	Tables fsm.SnapshotInfo // after the restore; every gateway will have this checksum
}

// restoreTries is how often a restore is prepared if the cluster changes meanwhile.
const restoreTries = 3

// The gateways of a new cluster agree on the feature level within seconds. A restore waits that long for the level that its backup needs.
const (
	levelWait  = 10 * time.Second
	levelRetry = 200 * time.Millisecond
)

// ErrStale says that nothing was restored, because a change of the cluster of gateways would be lost.
var ErrStale error = &fsm.Error{Code: fsm.CodeConflict, Item: -1, Message: "gateways or broker clusters were added or removed while the restore was prepared; try again"}

// Restore replaces the tables of all gateways by those of a backup. The error is ErrBusy, that of the target, or an *fsm.Error: fsm.CodeInvalid,
// CodeUnsupported and CodeConflict say what is wrong with the backup.
func (b *Backups) Restore(ctx context.Context, r io.Reader, to Target, o RestoreOptions) (Report, error) {
	if !b.restoring.TryLock() {
		return Report{}, ErrBusy
	}
	defer b.restoring.Unlock()
	files, err := newSpool(b.dir)
	if err != nil {
		return Report{}, err
	}
	defer files.remove()
	if err := files.receive(ctx, r); err != nil {
		return Report{}, err
	}
	if !o.DryRun {
		// The present gateways and feature level stay, so they must be up to date.
		if err := to.Barrier(ctx); err != nil {
			return Report{}, err
		}
	}
	begun := time.Now()
	for try := 1; ; try++ {
		onto := b.tables.Topology()
		s, err := files.rebase(fsm.Rebase{
			Onto: onto, OtherCluster: o.OtherCluster, CheckIdentity: o.CheckIdentity, Changes: b.tables.History(),
			Author: o.Author, Sessions: b.tables, Inspect: o.Inspect, ResumeSharedTopics: o.ResumeSharedTopics,
		}, to.LastIndex())
		if fsm.CodeOf(err) == fsm.CodeUnsupported && onto.Features.Allowed() < b.tables.Knows() && time.Since(begun) < levelWait && ctx.Err() == nil {
			try--
			time.Sleep(levelRetry)
			continue
		}
		if err == nil && !o.DryRun {
			err = to.Install(ctx, s)
		}
		if !errors.Is(err, ErrStale) || try == restoreTries {
			return s.Report, err
		}
	}
}
