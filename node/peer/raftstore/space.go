package raftstore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/peer/durable"
)

// The watermarks are a share of the file system, but never more than a fixed size. Below the low one the operator should know; below the tight
// one a leader should take no writes, because a snapshot needs space too, and a full disk stops more than this gateway.
const (
	lowPercent, maxLow     = 10, int64(8) << 30
	tightPercent, maxTight = 5, int64(4) << 30
)

func lowWatermark(size int64) int64   { return min(size/100*lowPercent, maxLow) }
func tightWatermark(size int64) int64 { return min(size/100*tightPercent, maxTight) }

// isBelow reports whether free space is below a watermark. It takes an eighth more space to leave that state than to enter it, or every
// snapshot would switch the alarm on and off.
func isBelow(free, watermark int64, wasBelow bool) bool {
	if wasBelow {
		watermark += watermark / 8
	}
	return free < watermark
}

// fileBallast reserves space. It is deleted when a write finds the file system full, which leaves enough for a change of the term and for
// a few more entries. It is made again when there is space.
const fileBallast = "ballast"

func ballastBytes(size int64) int64 { return min(64<<20, size/100) }

// WatchSpace measures the free space every interval and keeps the ballast file, until ctx ends. It writes to the disk, so it may hang with it.
func (s *Store) WatchSpace(ctx context.Context, every time.Duration) {
	for ctx.Err() == nil {
		if err := s.monitor.measure(); err != nil {
			s.options.Logger.Debug("measure free space", "error", err)
		}
		select {
		case <-time.After(sleep.UntilRound(every)):
		case <-ctx.Done():
		}
	}
}

// measure updates the free space. It makes the ballast if that does not exist and leaves more than the low watermark.
func (m *monitor) measure() error {
	free, size, err := m.disk.Space(m.dir)
	if err != nil {
		return err
	}
	m.mu.Lock()
	m.space = space{
		free: free, size: size,
		low:   isBelow(free, lowWatermark(size), m.space.low),
		tight: isBelow(free, tightWatermark(size), m.space.tight),
	}
	// The next snapshot may be days away, so new room ends the complaint about a full disk.
	m.leastFree = min(m.leastFree, free)
	if isNoSpace(m.snapshotErr) && !m.space.low && free > m.leastFree {
		m.snapshotErr = nil
	}
	m.mu.Unlock()
	path := filepath.Join(m.dir, fileBallast)
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	n := ballastBytes(size)
	if free-n < lowWatermark(size) {
		return nil
	}
	return m.write("ballast", func() error { return makeBallast(path, n) })
}

// makeBallast makes a file whose blocks are allocated.
func makeBallast(path string, n int64) error {
	f, err := os.OpenFile(path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return fmt.Errorf("make ballast: %w", err)
	}
	err = durable.Reserve(f, n)
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(path+".new", path)
	}
	if err != nil {
		return fmt.Errorf("make ballast: %w", errors.Join(err, os.Remove(path+".new")))
	}
	return nil
}

// freeBallast deletes the ballast if err means that there is no space. It reports whether there was any to delete.
func (m *monitor) freeBallast(err error) bool {
	return isNoSpace(err) && m.write("ballast", func() error { return os.Remove(filepath.Join(m.dir, fileBallast)) }) == nil
}

// Unwrap makes a snapshot that was refused for lack of space count as a full disk.
func (e *NoSpaceError) Unwrap() error { return syscall.ENOSPC }
