package peer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/backup"
)

const (
	// installTimeout bounds the last step of a restore, in which followers receive the tables.
	installTimeout = 30 * time.Minute
	// restoreStop is how much longer than otherwise Close waits for Raft while a backup is being restored: 10 million devices take seconds.
	restoreStop = time.Minute
)

// fileSpool is the directory of the data directory for files that mean nothing after a restart.
const fileSpool = "spool"

// NotLeaderError says which gateway leads. Its fields are empty if no leader is known.
type NotLeaderError struct {
	Leader     fsm.GatewayID
	Name       string
	APIAddress string // host:port
}

// Error implements error.
func (e *NotLeaderError) Error() string { return "this gateway is not the leader" }

func (p *Peer) notLeader(c *consensus) error {
	e := &NotLeaderError{}
	if c != nil {
		if leader, ok := c.leader(); ok {
			row, _ := p.tables.Topology().Gateway(leader.ID)
			e.Leader, e.Name, e.APIAddress = leader.ID, row.Name, row.APIAddress
		}
	}
	return e
}

// SaveSnapshot writes a backup of the tables of this gateway as they are now, whoever leads and whatever the disk does. For errors see
// [backup.Backups.Save].
func (p *Peer) SaveSnapshot(ctx context.Context, w io.Writer) (backup.Header, error) {
	c := p.raft.Load()
	if c == nil {
		return backup.Header{}, fsm.NewError(fsm.CodeConflict, "", "this gateway is not a member of an installation yet")
	}
	h := backup.Header{
		ClusterID: p.ClusterID(), Gateway: p.id, Name: p.opts.Name, Release: p.opts.Release, Index: p.tables.Index(), Term: c.CurrentTerm(),
		Millis: time.Now().UnixMilli(), ContactMillis: -1,
	}
	if contact := lastContact(c); contact >= 0 {
		h.ContactMillis = (contact + time.Millisecond - 1).Milliseconds() // rounded up, because 0 means the leader
	}
	return h, p.backups.Save(ctx, w, h)
}

// RestoreSnapshot replaces the tables of all gateways by those of a backup, as [fsm.Rebase] adapts them, so that no session is closed and no
// gateway is lost. It is for disasters: every write since the backup is lost, and the outcome of present writes is unknown.
//
// Besides the errors of [backup.Backups.Restore], it returns a *NotLeaderError if only the leader can do it, which is not so for a dry run;
// fsm.ErrNoLeader if nothing was changed; and fsm.ErrUnknown, with an alarm, if it is not known which tables the cluster will have.
func (p *Peer) RestoreSnapshot(ctx context.Context, r io.Reader, o backup.RestoreOptions) (backup.Report, error) {
	c := p.raft.Load()
	if c == nil || !o.DryRun && c.State() != raft.Leader {
		return backup.Report{}, p.notLeader(c)
	}
	report, err := p.backups.Restore(ctx, r, restoreTarget{p, c}, o)
	if isDiskFull(err) {
		err = refuseFullRestore()
	}
	return report, err
}

func refuseFullRestore() error {
	const text = "nothing was restored: the disk of the leader is full"
	return &fsm.Error{Code: fsm.CodeNoLeader, Item: -1, Message: text, Cause: fsm.ErrDiskFull}
}

// SetBackupAlarm switches the alarm about scheduled backups on, or off for an empty text.
func (p *Peer) SetBackupAlarm(text string) { p.alarms.set(alarmBackup, text) }

// restoreTarget is the Raft node into which a backup is restored.
type restoreTarget struct {
	peer *Peer
	node *consensus
}

// LastIndex implements backup.Target.
func (t restoreTarget) LastIndex() uint64 { return t.node.LastIndex() }

// Barrier implements backup.Target.
func (t restoreTarget) Barrier(ctx context.Context) error {
	_, err := t.peer.Barrier(ctx)
	return err
}

// Install implements backup.Target. Once Raft has begun, it does not matter any more whether the caller still waits.
func (t restoreTarget) Install(ctx context.Context, s *backup.Snapshot) error {
	p, c := t.peer, t.node
	p.changing.Lock() // until the tables are restored, no gateway is added or removed and no feature level raised
	defer p.changing.Unlock()
	if s.Stale(p.tables.Topology(), c.LastIndex()) {
		return backup.ErrStale
	}
	f, size, err := s.Open()
	if err != nil {
		return err
	}
	defer f.Close()
	if err := ctx.Err(); err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	p.logger.Warn("restoring a backup: all tables are replaced", "index", s.Index(), "from", s.Header.Gateway, "taken", s.Header.Time(), "devices", s.Tables.Devices)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), installTimeout)
	defer cancel()
	defer context.AfterFunc(p.ctx, cancel)()
	transfer := c.restores.Begin(f, s.Index())
	if transfer == nil {
		return noLeader("this gateway is stopping; nothing was restored")
	}
	meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Index: s.Index(), Term: c.CurrentTerm(), Size: size}
	begun := false
	err = p.await(ctx, func() raft.Future {
		begun = true
		return futureFunc(func() error {
			defer c.restores.End(transfer)
			return c.Restore(meta, transfer, 0) // the timeout is for waiting in a queue alone
		})
	})
	if !begun {
		c.restores.End(transfer)
	}
	if err == nil {
		p.alarms.set(alarmRestore, "")
		p.membership.forgetSign()
		p.logger.Info("backup restored", "index", s.Index())
		return nil
	}
	p.logger.Error("restore failed", "error", err)
	if transfer.Refuse() || p.tables.Index() < s.Index() && ctx.Err() == nil {
		if errors.Is(err, raft.ErrNotLeader) || errors.Is(err, errNotProposed) {
			return noLeader("this gateway is no longer the leader; nothing was restored")
		}
		// Raft passes on only the text of the cause.
		if strings.Contains(err.Error(), syscall.ENOSPC.Error()) || isDiskFull(p.diskHealth().SnapshotErr) {
			return refuseFullRestore()
		}
		return fsm.NewError(fsm.CodeConflict, "", "Raft refused the backup; nothing was restored, try again")
	}
	p.alarms.set(alarmRestore, "a restore was begun here, and the installation did not confirm it")
	return unknown("the restore was begun, but not confirmed; compare the checksums of all gateways")
}

// futureFunc is a raft.Future that does its work when it is waited for.
type futureFunc func() error

// Error implements raft.Future.
func (f futureFunc) Error() error { return f() }

// stuckError says what a node that did not stop waits for.
func (c *consensus) stuckError() error {
	if c.waits.Load() {
		return fmt.Errorf("stop raft: a backup is being restored: %w", errStuck)
	}
	return fmt.Errorf("stop raft: %w", errStuck)
}
