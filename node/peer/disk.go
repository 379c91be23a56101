package peer

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/peer/link"
	"github.com/turnout-mqtt/turnout/node/peer/raftstore"
)

// DiskStatus is what a gateway knows of the disk under its data_dir.
type DiskStatus struct {
	Slow bool // a read or write takes long, or did so a moment ago
	Hung bool // a read or write does not end
	Full bool // too little space for writes
	Free int64
	Size int64 // of the file system, in bytes; 0 if it is not known
	// Err is why writes wait, empty if none do.
	Err string
}

func diskStatus(h raftstore.Health) DiskStatus {
	s := DiskStatus{Slow: h.Slow, Hung: h.Hung, Full: h.NoSpace || h.Tight, Free: h.Free, Size: h.Size}
	if h.WriteErr != nil {
		s.Err = h.WriteErr.Error()
	}
	return s
}

// diskAlarms returns the text of each alarm about the disk, empty for off.
func diskAlarms(h raftstore.Health) map[string]string {
	text := map[string]string{alarmDiskSlow: "", alarmDiskHung: "", alarmDiskFull: "", alarmDiskFail: ""}
	if h.Slow {
		text[alarmDiskSlow] = "reads or writes of data_dir are very slow; this gateway is not ready"
	}
	if h.Hung {
		text[alarmDiskHung] = fmt.Sprintf("a read or write of data_dir has not ended for %v; this gateway routes devices by the tables in memory, and the other gateways continue without it",
			h.Longest.Round(time.Second))
	}
	if h.Low {
		text[alarmDiskFull] = fmt.Sprintf("%.1f%% left on the file system of data_dir", 100*float64(h.Free)/float64(h.Size))
	}
	if h.Tight {
		text[alarmDiskFull] += "; this gateway takes no writes as a leader"
	}
	switch {
	case h.NoSpace:
		text[alarmDiskFull] = "no space left on the file system of data_dir: writes wait, and this gateway routes devices by the tables in memory"
	case h.WriteErr != nil:
		text[alarmDiskFail] = fmt.Sprintf("data_dir: %v; writes wait, and this gateway routes devices by the tables in memory", h.WriteErr)
	case isDiskFull(h.SnapshotErr):
		text[alarmDiskFull] = "the file system of data_dir is too full for a snapshot"
		if h.Tight {
			text[alarmDiskFull] += "; this gateway takes no writes as a leader"
		}
	case h.SnapshotErr != nil:
		text[alarmDiskFail] = fmt.Sprintf("no snapshot was written: %v", h.SnapshotErr)
	}
	return text
}

// diskWatch keeps the alarms about the disk, and keeps a gateway with a bad disk from leading.
type diskWatch struct {
	*core
	terms *terms
}

// run runs until Close. While the disk is stalled it disconnects Raft from the other gateways. Otherwise the heartbeats of a leader whose
// disk hangs would keep it leader for ever (hashicorp/raft issues 503 and 666), and such a follower would hold up a quorum. Tables, devices and
// the calls between gateways continue. It touches no file itself.
func (d *diskWatch) run() {
	step := min(d.timing.Tick, d.timing.DiskSlow/4)
	var offered time.Time
	for d.ctx.Err() == nil {
		h := d.store.Health()
		d.disconnectIfStalled(h)
		for name, text := range diskAlarms(h) {
			d.alarms.set(name, text)
		}
		if h.Tight && d.isLeader() && time.Since(offered) > handOverRetry*d.timing.Tick {
			offered = time.Now()
			d.stepAside()
		}
		select {
		case <-time.After(sleep.UntilRound(step)):
		case <-d.store.Changed():
		case <-d.ctx.Done():
		}
	}
}

// handOverRetry is how many ticks pass before a leader without space tries again to hand over.
const handOverRetry = 60

// disconnectIfStalled disconnects Raft from the other gateways or connects it again. A disconnected leader leads nobody: its duties end, and begin
// again if Raft still leads afterwards, as it does when there is no other gateway.
func (d *diskWatch) disconnectIfStalled(h raftstore.Health) {
	stalled := h.Stalled()
	c := d.raft.Load()
	changed := c != nil && c.stream.Isolate(stalled)
	d.terms.cutOff(stalled)
	switch {
	case changed && stalled:
		d.logger.Error("disconnected from the other gateways until the disk works")
	case changed:
		d.logger.Info("disk works again, connected to the other gateways")
	}
}

// stepAside hands leadership over to a voter that has space. Without one this gateway stays leader: the next leader would only do the same.
func (d *diskWatch) stepAside() {
	c := d.raft.Load()
	d.spawn(func() {
		ctx, cancel := context.WithTimeout(d.ctx, 10*d.timing.Election)
		defer cancel()
		to, ok := d.voterWithSpace(ctx, c)
		if !ok {
			return
		}
		if err := d.await(ctx, func() raft.Future { return c.LeadershipTransferToServer(to.ID, to.Address) }); err != nil {
			d.logger.Warn("leadership not handed over", "error", err)
		}
	})
}

// voterWithSpace returns the voter with the longest log among those that have space for writes.
func (d *diskWatch) voterWithSpace(ctx context.Context, c *consensus) (best raft.Server, found bool) {
	var longest uint64
	for _, s := range votersOf(c.servers()) {
		at, err := link.ParseTarget(string(s.Address))
		if err != nil || at.ID == d.id {
			continue
		}
		one, cancel := context.WithTimeout(ctx, d.timing.Election)
		st, err := d.statusOf(one, at)
		cancel()
		if err == nil && !st.Tight && (!found || st.LastLog > longest) {
			best, longest, found = s, st.LastLog, true
		}
	}
	return best, found
}

// diskHealth returns the state of the disk. Before Open nothing is wrong with it.
func (c *core) diskHealth() raftstore.Health {
	if c.store == nil {
		return raftstore.Health{}
	}
	return c.store.Health()
}

// stopWait is how long Close waits for goroutines that may wait for the disk. One of Raft's may also be in a call, which takes link.RaftTimeout at most.
func (c *core) stopWait() time.Duration {
	if c.diskHealth().Hung {
		return time.Second
	}
	return 3 * link.RaftTimeout
}

// within runs f and waits for it for stopWait at most. It returns false if f did not end.
func (c *core) within(f func()) bool {
	done := make(chan struct{})
	go func() {
		f()
		close(done)
	}()
	select {
	case <-done:
		return true
	case <-time.After(c.stopWait()):
		return false
	}
}

// diskRefusal returns why nothing can be written now, empty if writes work. leads says whether this gateway would write as the leader.
func (c *core) diskRefusal(leads bool) string {
	switch h := c.diskHealth(); {
	case h.Stalled():
		return "nothing was written: the disk of this gateway does not take writes"
	case h.Tight && leads:
		return "nothing was written: the disk of the leader is nearly full"
	}
	return ""
}

// diskRefused is the refusal of a write for the reason of diskRefusal.
func (c *core) diskRefused(why string) error {
	err := &fsm.Error{Code: fsm.CodeNoLeader, Item: -1, Message: why, Cause: fsm.ErrDiskFailed}
	if h := c.diskHealth(); h.NoSpace || h.Tight && !h.Hung {
		err.Cause = fsm.ErrDiskFull
	}
	return err
}

// leaderDiskRefusal says that nothing was written because the disk of the leader, another gateway, has no room for writes; nil if that is not the reason.
func (c *core) leaderDiskRefusal(ctx context.Context) error {
	node := c.raft.Load()
	if node == nil {
		return nil
	}
	leader, ok := node.leader()
	if !ok || leader.ID == c.id {
		return nil
	}
	if st, err := c.statusOf(ctx, leader); err != nil || !st.Tight {
		return nil
	}
	return &fsm.Error{Code: fsm.CodeNoLeader, Item: -1, Message: "nothing was written: the disk of the leader is full", Cause: fsm.ErrDiskFull}
}

func isDiskFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}
