package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"

	"github.com/turnout-mqtt/turnout/node/peer/durable"
)

// Log is Raft's log, term and vote, each with a checksum: bbolt has checksums over its meta pages alone. It implements raft.LogStore and
// raft.StableStore and returns errors at once; a running Raft node needs a [NodeLog] instead.
//
// Data written before checksums existed is accepted until the directory is opened for the first time. Then term and vote get checksums,
// and fileChecksums says which entries may still lack one. Without that file a damaged length could pass for old data.
type Log struct {
	bolt    *raftboltdb.BoltStore
	monitor *monitor
	sizes   logSizes
	// checksummed says that term and vote have checksums, and so does every entry after lastPlain.
	checksummed bool
	lastPlain   uint64
	panics      atomic.Uint64

	writing sync.Mutex // one transaction at a time, as in bbolt
	// metaInDoubt says that the last transaction failed, so that the meta page may not be on the disk. Guarded by writing.
	metaInDoubt bool
}

const (
	// fileLog is the bbolt file.
	fileLog = "raft.db"
	// fileChecksums holds Log.lastPlain in decimal.
	fileChecksums = "checksums"
)

// Raft's keys beside the log, as hashicorp/raft names them.
const (
	keyTerm      = "CurrentTerm"
	keyVoteTerm  = "LastVoteTerm"
	keyCandidate = "LastVoteCand"
	// keyLast sorts after Raft's own keys: a page that lost count of its last keys loses this one first.
	keyLast = "Sums"
)

func isStableKey(key string) bool {
	return key == keyTerm || key == keyVoteTerm || key == keyCandidate || key == keyLast
}

// requireChecksums makes the log refuse everything that should have a checksum and has none.
func (l *Log) requireChecksums() error {
	path := filepath.Join(l.monitor.dir, fileChecksums)
	text, err := durable.ReadFile(path, 64)
	if errors.Is(err, fs.ErrNotExist) {
		return l.addChecksums(path)
	}
	if err != nil {
		return fmt.Errorf("read checksums: %w", err)
	}
	if l.lastPlain, err = strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64); err != nil {
		return fmt.Errorf("read %s: %w", path, damaged("not a number"))
	}
	l.checksummed = true
	if v, err := l.GetUint64([]byte(keyLast)); err != nil || v != 1 {
		return errors.Join(damaged("a key beside the log is missing"), err)
	}
	return nil
}

// addChecksums writes term and vote again, with checksums. The file is written last: after a crash before that, the next start does it all again.
func (l *Log) addChecksums(path string) error {
	for _, key := range []string{keyTerm, keyVoteTerm, keyCandidate} {
		v, err := l.Get([]byte(key))
		if errors.Is(err, raftboltdb.ErrKeyNotFound) {
			continue
		}
		if err == nil {
			err = l.Set([]byte(key), v)
		}
		if err != nil {
			return err
		}
	}
	last, err := l.LastIndex()
	if err == nil {
		err = l.SetUint64([]byte(keyLast), 1)
	}
	if err != nil {
		return err
	}
	if err := durable.WriteFile(path, []byte(strconv.FormatUint(last, 10)+"\n")); err != nil {
		return err
	}
	l.checksummed, l.lastPlain = true, last
	return nil
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// A checksum is checksumMark, then four bytes of CRC-32C (RFC 3720 section 12.1), big endian.
const (
	checksumMark  = 0x01
	checksumBytes = 1 + 4
)

func appendChecksum(dst []byte, sum uint32) []byte {
	return binary.BigEndian.AppendUint32(append(dst, checksumMark), sum)
}

// entryChecksum covers every field of an entry that Raft or the state machine acts on.
func entryChecksum(e *raft.Log) uint32 {
	var head [17]byte
	binary.BigEndian.PutUint64(head[0:], e.Index)
	binary.BigEndian.PutUint64(head[8:], e.Term)
	head[16] = byte(e.Type)
	return crc32.Update(crc32.Checksum(head[:], castagnoli), castagnoli, e.Data)
}

func valueChecksum(key, value []byte) uint32 {
	return crc32.Update(crc32.Checksum(key, castagnoli), castagnoli, value)
}

// StoreLogs implements raft.LogStore. On disk, and only there, Extensions holds the checksum.
func (l *Log) StoreLogs(entries []*raft.Log) error {
	marked := make([]*raft.Log, len(entries))
	for i, e := range entries {
		c := *e
		c.Extensions = appendChecksum(nil, entryChecksum(e))
		marked[i] = &c
	}
	if err := l.commit("log", func() error { return l.bolt.StoreLogs(marked) }); err != nil {
		return fmt.Errorf("store log: %w", err)
	}
	l.sizes.add(entries)
	return nil
}

// StoreLog implements raft.LogStore.
func (l *Log) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// GetLog implements raft.LogStore. The error is ErrDamaged if the entry is not what was written.
func (l *Log) GetLog(index uint64, e *raft.Log) error {
	err := l.read(func() error {
		err := l.bolt.GetLog(index, e)
		if err == nil || errors.Is(err, raft.ErrLogNotFound) || errors.Is(err, bbolterrors.ErrDatabaseNotOpen) {
			return err
		}
		return damaged("cannot be decoded: %v", err)
	})
	switch {
	case errors.Is(err, raft.ErrLogNotFound):
		return raft.ErrLogNotFound // Raft compares with ==
	case err != nil:
		return fmt.Errorf("read entry %d: %w", index, err)
	case e.Index != index:
		return fmt.Errorf("read entry %d: %w", index, damaged("it has the index %d", e.Index))
	case len(e.Extensions) == 0 && (!l.checksummed || index <= l.lastPlain):
		return nil
	case !slices.Equal(e.Extensions, appendChecksum(nil, entryChecksum(e))):
		return fmt.Errorf("read entry %d: %w", index, damaged("checksum mismatch"))
	}
	e.Extensions = nil
	return nil
}

func (l *Log) read(f func() error) error {
	return l.monitor.read(func() error { return l.catchPanics(f) })
}

// Stats returns the counters of bbolt. It does not read the file.
func (l *Log) Stats() bbolt.Stats { return l.bolt.Stats() }

// Panics returns how many reads and writes panicked in bbolt. Each of them returned an error.
func (l *Log) Panics() uint64 { return l.panics.Load() }

// BytesAfter returns how many bytes the entries after an index have, as far back as their sizes are known.
func (l *Log) BytesAfter(index uint64) uint64 { return l.sizes.after(index) }

// FirstIndex implements raft.LogStore.
func (l *Log) FirstIndex() (uint64, error) { return l.readIndex(l.bolt.FirstIndex) }

// LastIndex implements raft.LogStore.
func (l *Log) LastIndex() (uint64, error) { return l.readIndex(l.bolt.LastIndex) }

func (l *Log) readIndex(get func() (uint64, error)) (i uint64, err error) {
	err = l.read(func() (err error) {
		i, err = get()
		return err
	})
	return i, err
}

// DeleteRange implements raft.LogStore.
func (l *Log) DeleteRange(low, high uint64) error {
	if err := l.commit("log", func() error { return l.bolt.DeleteRange(low, high) }); err != nil {
		return fmt.Errorf("delete log: %w", err)
	}
	l.sizes.forget(high)
	return nil
}

// Set implements raft.StableStore. The checksum is stored after the value.
func (l *Log) Set(key, value []byte) error {
	if !isStableKey(string(key)) {
		return fmt.Errorf("store key: %q is unknown", key)
	}
	b := appendChecksum(slices.Clone(value), valueChecksum(key, value))
	if err := l.commit("stable", func() error { return l.bolt.Set(key, b) }); err != nil {
		return fmt.Errorf("store key: %w", err)
	}
	return nil
}

// Get implements raft.StableStore.
func (l *Log) Get(key []byte) ([]byte, error) {
	var b []byte
	err := l.read(func() (err error) {
		b, err = l.bolt.Get(key)
		return err
	})
	if err != nil {
		return nil, err // unwrapped: Raft compares the text of "not found"
	}
	n := len(b) - checksumBytes
	if !l.checksummed && isPlainValue(b) {
		return b, nil
	}
	if n < 0 {
		return nil, fmt.Errorf("read key: %w", damaged("%s has no checksum", key))
	}
	if !slices.Equal(b[n:], appendChecksum(nil, valueChecksum(key, b[:n]))) {
		return nil, fmt.Errorf("read key: %w", damaged("checksum mismatch of %s", key))
	}
	return b[:n], nil
}

// isPlainValue reports whether a value was written before checksums existed: a number of 8 bytes, or an address, which has no control
// characters.
func isPlainValue(b []byte) bool {
	n := len(b) - checksumBytes
	switch {
	case len(b) == 8 || n < 0:
		return true
	case len(b) == 8+checksumBytes || b[n] == checksumMark:
		return false
	}
	return !slices.ContainsFunc(b, func(c byte) bool { return c < ' ' || c > '~' })
}

// SetUint64 implements raft.StableStore.
func (l *Log) SetUint64(key []byte, v uint64) error {
	return l.Set(key, binary.BigEndian.AppendUint64(nil, v))
}

// GetUint64 implements raft.StableStore.
func (l *Log) GetUint64(key []byte) (uint64, error) {
	b, err := l.Get(key)
	if err != nil {
		return 0, err
	}
	if len(b) != 8 {
		return 0, fmt.Errorf("read key: %w", damaged("%s is not a number", key))
	}
	return binary.BigEndian.Uint64(b), nil
}

// verify reads term, vote and every entry after the snapshot, which must be there without a gap.
func (l *Log) verify(snapshot uint64) error {
	for _, key := range []string{keyTerm, keyVoteTerm} {
		if _, err := l.GetUint64([]byte(key)); err != nil && !errors.Is(err, raftboltdb.ErrKeyNotFound) {
			return err
		}
	}
	if _, err := l.Get([]byte(keyCandidate)); err != nil && !errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return err
	}
	last, err := l.LastIndex()
	if err != nil {
		return err
	}
	for i := snapshot + 1; i <= last; i++ {
		var e raft.Log
		err := l.GetLog(i, &e)
		if errors.Is(err, raft.ErrLogNotFound) {
			return damaged("entry %d is missing", i)
		}
		if err != nil {
			return err
		}
		l.sizes.add([]*raft.Log{&e})
	}
	return nil
}
