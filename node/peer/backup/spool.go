package backup

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/durable"
)

const (
	// MaxBytes is the size of the largest backup that can be restored.
	MaxBytes = 16 << 30
	// indexGap is how far above every present index the restored tables begin, so that entries written while a restore is prepared stay below.
	indexGap = 1 << 20
	// maxIndexJump limits the index that a backup may claim: the log has to continue above it.
	maxIndexJump = 1 << 40
)

// spool is a directory with the files of one restore.
type spool struct {
	dir   string
	limit int64
}

func newSpool(dir string) (*spool, error) {
	if err := errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700)); err != nil {
		return nil, fmt.Errorf("make spool: %w", err)
	}
	free, _, err := durable.FreeSpace(dir)
	if err != nil {
		return nil, err
	}
	// Space for the backup, the snapshot made from it, Raft's copy, and as much again for the log.
	return &spool{dir: dir, limit: min(MaxBytes, free/4)}, nil
}

func (s *spool) remove()          { os.RemoveAll(s.dir) }
func (s *spool) received() string { return filepath.Join(s.dir, "backup") }
func (s *spool) prepared() string { return filepath.Join(s.dir, "snapshot") }

// receive writes a backup into a file and verifies the container.
func (s *spool) receive(ctx context.Context, r io.Reader) error {
	f, err := os.OpenFile(s.received(), os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
	if err != nil {
		return fmt.Errorf("create spool: %w", err)
	}
	defer f.Close()
	n, err := io.Copy(&boundWriter{ctx, f}, io.LimitReader(r, s.limit+1))
	if err != nil {
		return fmt.Errorf("receive backup: %w", err)
	}
	if n > s.limit && s.limit < MaxBytes {
		return fsm.NewError(fsm.CodeInvalid, "",
			"the disk of this gateway is too full: it has space for a backup of %d bytes; nothing was restored", s.limit)
	}
	if n > s.limit {
		return fsm.NewError(fsm.CodeInvalid, "", "the backup is larger than %d bytes, for which this gateway has space", s.limit)
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return fmt.Errorf("read spool: %w", err)
	}
	_, err = Verify(f)
	return err
}

// Snapshot is a backup that was rewritten so that the present cluster can continue from it.
type Snapshot struct {
	Report
	plan fsm.Rebase
	path string
}

// Index returns the index at which the restored tables begin.
func (s *Snapshot) Index() uint64 { return s.Tables.Checksum.Index }

// Stale reports whether the cluster has changed since the snapshot was made, so that the change would be lost.
func (s *Snapshot) Stale(now *fsm.Topology, lastIndex uint64) bool {
	return s.plan.Stale(now) || lastIndex+indexGap/2 > s.Index()
}

// Open returns the snapshot's file, which the caller closes, and its size.
func (s *Snapshot) Open() (*os.File, int64, error) {
	f, err := os.Open(s.path)
	if err != nil {
		return nil, 0, fmt.Errorf("open snapshot: %w", err)
	}
	info, err := f.Stat()
	if err != nil {
		return nil, 0, errors.Join(fmt.Errorf("open snapshot: %w", err), f.Close())
	}
	return f, info.Size(), nil
}

// rebase makes the snapshot that will be restored, and reads it again as the tables of every gateway will. The result is never nil.
func (s *spool) rebase(plan fsm.Rebase, lastIndex uint64) (*Snapshot, error) {
	out := &Snapshot{path: s.prepared()}
	from, err := os.Open(s.received())
	if err != nil {
		return out, fmt.Errorf("open spool: %w", err)
	}
	defer from.Close()
	b, err := newReader(bufio.NewReaderSize(from, bufferBytes))
	if err != nil {
		return out, err
	}
	out.Header = b.Header
	if b.Header.Index > lastIndex+maxIndexJump {
		return out, invalid("its index is out of range")
	}
	plan.Index = max(lastIndex, b.Header.Index) + indexGap
	out.plan = plan
	to, err := os.OpenFile(out.path, os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o600)
	if err != nil {
		return out, fmt.Errorf("create snapshot: %w", err)
	}
	defer to.Close()
	w := bufio.NewWriterSize(to, bufferBytes)
	if out.Tables, err = out.plan.Copy(b, w); err != nil {
		return out, tablesError(b, err)
	}
	if err := errors.Join(w.Flush(), b.verify()); err != nil {
		return out, fmt.Errorf("write snapshot: %w", err)
	}
	if _, err := to.Seek(0, io.SeekStart); err != nil {
		return out, fmt.Errorf("read snapshot: %w", err)
	}
	again, err := fsm.InspectSnapshot(bufio.NewReaderSize(to, bufferBytes))
	if err != nil || again.Checksum != out.Tables.Checksum {
		return out, errors.Join(errors.New("read snapshot: it is not what was written"), err)
	}
	return out, nil
}
