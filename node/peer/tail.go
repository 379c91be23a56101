package peer

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

// loadTables loads everything into the tables that this gateway knows to be committed: the newest snapshot, and the log after it up to the entry that
// watchCommitted noted. Without a leader, Raft itself would load only the snapshot. The result is the state machine for a Raft node that begins with
// that snapshot.
//
// Raft's RestoreCommittedLogs would do the same, but hangs if more than 128 entries follow the snapshot: it queues them before anything reads the queue.
func (n *raftNode) loadTables() (*tablesFSM, error) {
	began := time.Now()
	machine := &tablesFSM{tables: n.tables, alarms: &n.alarms}
	snapshots, err := n.store.Snapshots.List()
	if err != nil {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	var from uint64
	if len(snapshots) > 0 {
		from = snapshots[0].Index
		machine.seen.Store(from)
		if err := n.loadSnapshot(snapshots[0]); err != nil {
			return nil, err
		}
	}
	to, err := n.store.Committed()
	if err != nil { // the tables get the rest once there is a leader
		n.logger.Warn("it is not known how much of the log is committed", "error", err)
	}
	to = max(to, n.inheritance().Index) // the note is old if the disk was full
	for i := max(from, n.tables.Index()) + 1; i <= to; i++ {
		var l raft.Log
		if err := n.store.Log.GetLog(i, &l); err != nil {
			return nil, err
		}
		n.tables.Apply(&l)
	}
	machine.floor = n.tables.Index()
	n.logger.Info("tables loaded", "snapshot", from, "index", machine.floor, "took", time.Since(began).Round(time.Millisecond))
	return machine, nil
}

// loadSnapshot restores the tables from a snapshot unless they are newer.
func (n *raftNode) loadSnapshot(meta *raft.SnapshotMeta) error {
	if meta.Index <= n.tables.Index() {
		return nil
	}
	_, r, err := n.store.Snapshots.Open(meta.ID)
	if err == nil {
		err = n.tables.Restore(r)
	}
	if err != nil {
		return fmt.Errorf("restore snapshot of index %d: %w", meta.Index, err)
	}
	return nil
}

const (
	// recallElections is for how many election timeouts Recall waits while Raft applies nothing.
	recallElections = 3
	recallPoll      = 20 * time.Millisecond
)

// recall is [Peer.Recall].
func (n *raftNode) recall(ctx context.Context) error {
	if !n.resumed.Load() {
		return nil
	}
	last, err := n.lastCommand()
	if err != nil {
		return fmt.Errorf("recall the log: %w", err)
	}
	position := func() uint64 { return n.raft.Load().machine.seen.Load() }
	for seen, since := position(), time.Now(); seen < last && !n.complete.Load() && n.tables.Halted() == nil; {
		if time.Since(since) >= recallElections*n.timing.Election {
			n.logger.Info("no leader tells whether the end of the log is committed; it is left out until one does", "tables", n.tables.Index(), "log", last)
			return nil
		}
		sleep.For(ctx, recallPoll)
		if err := cmp.Or(ctx.Err(), n.ctx.Err()); err != nil {
			return fmt.Errorf("recall the log: %w", err)
		}
		if at := position(); at != seen {
			seen, since = at, time.Now()
		}
	}
	return nil
}

// lastCommand returns the index of the last command in the log that Raft has not applied, 0 if there is none.
func (n *raftNode) lastCommand() (uint64, error) {
	last, err := n.store.Log.LastIndex()
	if err != nil {
		return 0, err
	}
	first, err := n.store.Log.FirstIndex()
	if err != nil {
		return 0, err
	}
	for i := last; i >= max(first, n.raft.Load().machine.seen.Load()+1); i-- {
		var l raft.Log
		if err := n.store.Log.GetLog(i, &l); err != nil {
			return i, nil // there is a leader already, which has truncated the log
		}
		if l.Type == raft.LogCommand {
			return i, nil
		}
	}
	return 0, nil
}

// watchCommitted runs until Close. It notes on disk up to which entry Raft has applied the log, for the next start. The last note is after Raft has stopped.
func (n *raftNode) watchCommitted() {
	noted, _ := n.store.Committed() // after a start Raft applies the log again from the snapshot, and the note must not go back
	for failing, ended := false, false; !ended; {
		sleep.Round(n.ctx, n.timing.Tick)
		ended = n.ctx.Err() != nil
		c := n.raft.Load()
		if c == nil {
			continue
		}
		last := c.machine.last.Load()
		if last == nil || last.Index <= noted {
			continue
		}
		err := n.store.NoteCommitted(*last)
		if err == nil {
			noted = last.Index
		} else if !failing {
			n.logger.Warn("after a restart without a leader the newest records will be missing", "error", err)
		}
		failing = err != nil
	}
}
