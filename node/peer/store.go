package peer

import (
	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/peer/datadir"
	"github.com/turnout-mqtt/turnout/node/peer/raftstore"
)

// openStore opens Raft's files.
func (n *raftNode) openStore() (err error) {
	n.store, err = raftstore.Open(datadir.RaftDir(n.opts.DataDir), raftstore.Options{
		DiscardUnless: []string{n.path(datadir.FileClusterID), n.path(datadir.FileBootstrap)},
		SlowAfter:     n.timing.DiskSlow, HungAfter: n.timing.DiskHung, RetryInterval: n.timing.DiskProbe,
		OnWrite: n.metrics.stored, OnSnapshot: func(m raft.SnapshotMeta) { n.onSnapshot(m) },
		Logger: n.logs, Disk: n.faults,
	})
	if err != nil {
		return err
	}
	n.alarms.set(alarmSnapshot, n.store.Damage)
	n.compactor.Store, n.compactor.Gateway, n.compactor.Records = n.store, string(n.id), n.tables.Len
	return nil
}

// watchLog runs until Close and bounds the log in bytes.
func (n *raftNode) watchLog() {
	for sleep.Round(n.ctx, n.timing.Tick) {
		c := n.raft.Load()
		if c == nil || n.ctx.Err() != nil {
			continue
		}
		n.compactor.MinEntries = c.minEntries
		if err := n.compactor.Compact(n.ctx, c, c.maxTrailing); err != nil && n.ctx.Err() == nil {
			n.logger.Warn("log not compacted", "error", err)
			sleep.For(n.ctx, compactRetry*n.timing.Tick)
		}
	}
}

// compactRetry is how many ticks pass before the next try to compact the log after a failure.
const compactRetry = 10
