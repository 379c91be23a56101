package raftstore

import (
	"errors"
	"runtime"
	"sync/atomic"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
)

// NodeLog is the [Log] as one running Raft node sees it: it never reports a failure. Raft panics if it cannot write its term or read an entry,
// and has a wrong idea of its log after a failed append. So a failed call waits and is repeated until it succeeds, and the goroutine of Raft
// that made it waits with it. Each try is a whole bbolt transaction, so that every page is written and synced again. Meanwhile
// [Health.Stalled] is true.
//
// When the node is stopped, waiting calls never return. Their goroutines end there, after running their deferred functions.
type NodeLog struct {
	*Log
	started atomic.Bool
	stop    <-chan struct{}
}

// ForNode returns what one Raft node needs. Close stop when the node is shut down: it ends the calls that wait for the disk and the snapshot being
// written. Until [NodeLog.Started] is called, errors are returned as usual.
func (s *Store) ForNode(stop <-chan struct{}) (*NodeLog, raft.SnapshotStore) {
	return &NodeLog{Log: s.Log, stop: stop}, nodeSnapshots{s.Snapshots, stop}
}

// Started tells that raft.NewRaft has returned: from now on Raft's own goroutines make the calls, and would panic over errors.
func (l *NodeLog) Started() { l.started.Store(true) }

// retry calls f until it succeeds.
func (l *NodeLog) retry(f func() error) error {
	err := f()
	if err == nil || !l.started.Load() {
		return err
	}
	if l.monitor.freeBallast(err) {
		if err = f(); err == nil {
			return nil
		}
	}
	call := l.monitor.wait(err)
	defer call.done()
	for {
		if !l.monitor.pause(l.stop) {
			runtime.Goexit()
		}
		if err = f(); err == nil {
			return nil
		}
		call.failedAgain(err)
	}
}

// StoreLogs implements raft.LogStore.
func (l *NodeLog) StoreLogs(entries []*raft.Log) error {
	return l.retry(func() error { return l.Log.StoreLogs(entries) })
}

// StoreLog implements raft.LogStore.
func (l *NodeLog) StoreLog(e *raft.Log) error { return l.StoreLogs([]*raft.Log{e}) }

// GetLog implements raft.LogStore. "Not found" is an answer, not a failure.
func (l *NodeLog) GetLog(index uint64, e *raft.Log) error {
	var missing bool
	err := l.retry(func() error {
		err := l.Log.GetLog(index, e)
		missing = errors.Is(err, raft.ErrLogNotFound)
		if missing {
			return nil
		}
		return err
	})
	if missing {
		return raft.ErrLogNotFound
	}
	return err
}

// Set implements raft.StableStore.
func (l *NodeLog) Set(key, value []byte) error {
	return l.retry(func() error { return l.Log.Set(key, value) })
}

// SetUint64 implements raft.StableStore. A node that is starting writes the term that it has just read, and panics if that fails. Nothing is
// written then, so that a node can start on a full disk.
func (l *NodeLog) SetUint64(key []byte, v uint64) error {
	if !l.started.Load() {
		have, err := l.GetUint64(key)
		if err == nil && have == v || v == 0 && errors.Is(err, raftboltdb.ErrKeyNotFound) {
			return nil
		}
	}
	return l.retry(func() error { return l.Log.SetUint64(key, v) })
}

// DeleteRange implements raft.LogStore. Raft deletes the end of the log when another leader's entries replace it, and then relies on that: this is
// repeated until it succeeds. At the beginning it deletes what a snapshot holds, which can as well happen after the next snapshot.
func (l *NodeLog) DeleteRange(low, high uint64) error {
	last, err := l.LastIndex()
	if err != nil {
		return err
	}
	if high >= last {
		return l.retry(func() error { return l.Log.DeleteRange(low, high) })
	}
	for low <= high {
		end := min(high, low+deleteChunk-1)
		if err = l.Log.DeleteRange(low, end); err != nil && l.monitor.freeBallast(err) {
			err = l.Log.DeleteRange(low, end)
		}
		if err != nil || end == high {
			return err
		}
		select {
		case <-l.stop:
			return nil // the next snapshot deletes the rest
		default:
		}
		if low, err = l.FirstIndex(); err != nil || low == 0 { // a restore leaves a gap in the indexes
			return err
		}
	}
	return nil
}

// deleteChunk is how many old entries one transaction deletes. New entries wait for it, and a snapshot of large tables
// replaces millions.
const deleteChunk = 16384
