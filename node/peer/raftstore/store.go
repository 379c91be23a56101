package raftstore

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// Options adjust a store. The zero value is right for a store that no Raft node runs on.
type Options struct {
	// DiscardUnless lists files that exist once the log may hold a vote or an entry. If none of them exists, Open takes an unreadable log for
	// an empty one that a crash left unfinished, and deletes it. An empty list never deletes anything.
	DiscardUnless []string

	SlowAfter     time.Duration // from when on a read or write counts as slow, 5 s
	HungAfter     time.Duration // from when on it counts as hung, 20 s
	RetryInterval time.Duration // how often a failed call of a running node is repeated, 1 s

	OnWrite    func(op string, took time.Duration) // called after every write; op as in [Disk]. May be nil
	OnSnapshot func(raft.SnapshotMeta)             // called after every finished snapshot. May be nil
	Logger     hclog.Logger                        // nil: none
	Disk       Disk                                // nil: the real one
}

func (o Options) withDefaults() Options {
	o.SlowAfter = cmp.Or(o.SlowAfter, 5*time.Second)
	o.HungAfter = cmp.Or(o.HungAfter, 20*time.Second)
	o.RetryInterval = cmp.Or(o.RetryInterval, time.Second)
	if o.Logger == nil {
		o.Logger = hclog.NewNullLogger()
	}
	if o.Disk == nil {
		o.Disk = realDisk{}
	}
	return o
}

// Store is the log and the snapshots of one gateway. Its methods may be called from any goroutine until Close.
type Store struct {
	Log       *Log
	Snapshots *Snapshots
	// Damage describes a damaged snapshot that Open replaced by an older one and the log. It is empty if nothing was damaged.
	Damage string

	options Options
	monitor *monitor
}

// advice ends the errors about data that cannot be used.
const advice = "stop this gateway, move its data_dir aside and keep it, and join as a new gateway with an invite or peer.join. If no other gateway has the data, restore a backup"

// Open locks, opens and verifies the files in a directory, which it makes if necessary. It waits up to 5 seconds for another process that has
// them open. Damaged data is [ErrDamaged], unless an older snapshot and the log can replace it.
func Open(dir string, o Options) (*Store, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("make raft directory: %w", err)
	}
	s := newStore(dir, o)
	var err error
	if s.Log, err = openLog(s.monitor, s.options.DiscardUnless); err != nil {
		return nil, err
	}
	if err := s.openRest(); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

func newStore(dir string, o Options) *Store {
	s := &Store{options: o.withDefaults()}
	s.monitor = newMonitor(dir, &s.options)
	s.Snapshots = &Snapshots{dir: filepath.Join(dir, dirSnapshots), monitor: s.monitor, writing: map[string]struct{}{}}
	return s
}

// openRest opens everything that the lock on the log protects: without it another process might still be writing what looks left behind.
func (s *Store) openRest() error {
	if err := s.Snapshots.removeUnfinished(); err != nil {
		return err
	}
	if err := s.Log.requireChecksums(); errors.Is(err, ErrDamaged) {
		return fmt.Errorf("open log: %w; %s", err, advice)
	} else if err != nil {
		return fmt.Errorf("open log: %w", err)
	}
	var err error
	if s.Snapshots.files, err = raft.NewFileSnapshotStoreWithLogger(s.monitor.dir, retainSnapshots, s.options.Logger); err != nil {
		return fmt.Errorf("open snapshots: %w", err)
	}
	v, err := s.verify(s.Snapshots.check, advice)
	if err != nil {
		return err
	}
	for _, id := range v.damaged {
		if err := s.Snapshots.setAside(id); err != nil {
			return err
		}
		s.Damage = fmt.Sprintf("snapshot %s is damaged (%v); the tables were restored from an older snapshot and the log", id, v.reason)
	}
	s.Snapshots.latest = v.snapshot
	return nil
}

// verified is what a start can use.
type verified struct {
	snapshot raft.SnapshotMeta // the newest intact one, index 0 if there is none
	damaged  []string          // newer ones, the newest first
	reason   error             // what is wrong with the newest
}

// verify finds the newest intact snapshot and reads the log after it. It fails if the log cannot replace a damaged snapshot. Errors end with advice.
func (s *Store) verify(check func(id string) (raft.SnapshotMeta, error), advice string) (v verified, err error) {
	ids, err := s.Snapshots.ids()
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return v, err
	}
	var reasons []error
	for _, id := range ids {
		meta, err := check(id)
		if err == nil {
			v.snapshot = meta
			break
		}
		if errors.Is(err, fs.ErrPermission) { // that is no proof of damage
			return v, fmt.Errorf("open snapshot: %w; give all files in data_dir to the gateway's user", err)
		}
		v.damaged, reasons = append(v.damaged, id), append(reasons, err)
	}
	for _, id := range v.damaged {
		if err := s.logReplaces(id, v.snapshot.Index); err != nil {
			return v, fmt.Errorf("open snapshot: %w: %w; %s", errors.Join(reasons...), err, advice)
		}
		v.reason = reasons[0]
	}
	if err := s.Log.verify(v.snapshot.Index); err != nil {
		return v, fmt.Errorf("open log: %w; %s", err, advice)
	}
	return v, nil
}

// logReplaces reports whether the log leads from index from to the end of a damaged snapshot. It must have the last entry of the snapshot, with
// the same term: then all entries before are those that the cluster agreed on (log matching, Raft section 5.3). Entries from before a leader's
// snapshot was installed may be others.
func (s *Store) logReplaces(id string, from uint64) error {
	term, index, _ := parseSnapshotID(id)
	first, err := s.Log.FirstIndex()
	if err != nil {
		return fmt.Errorf("read log: %w", err)
	}
	if first == 0 || first > from+1 {
		return fmt.Errorf("the log begins at entry %d and does not reach back to entry %d, where the older snapshot ends", first, from)
	}
	var e raft.Log
	if err := s.Log.GetLog(index, &e); err != nil {
		return fmt.Errorf("the log lacks entry %d, the last one of the snapshot: %w", index, err)
	}
	if e.Term != term {
		return fmt.Errorf("entry %d of the log is not the one at the end of the snapshot", index)
	}
	return nil
}

// HasData reports whether Raft has ever run or been bootstrapped here.
func (s *Store) HasData() (bool, error) {
	has, err := raft.HasExistingState(s.Log, s.Log, s.Snapshots)
	if err != nil {
		return false, fmt.Errorf("look for data: %w", err)
	}
	return has, nil
}

// Bootstrap writes the first configuration unless there is one. Raft's own bootstrap writes a term and then the configuration. After a crash in
// between it refuses to continue, and Raft would start without a configuration, so the entry is written here. It is the same on every voter.
func (s *Store) Bootstrap(c *raft.Config, first raft.Configuration) error {
	has, err := s.HasData()
	if err != nil {
		return err
	}
	if !has {
		if err := raft.BootstrapCluster(c, s.Log, s.Log, s.Snapshots, nil, first); err != nil {
			return fmt.Errorf("bootstrap raft: %w", err)
		}
		return nil
	}
	last, err := s.Log.LastIndex()
	if err != nil {
		return fmt.Errorf("look for data: %w", err)
	}
	snapshots, err := s.Snapshots.List()
	if err != nil {
		return fmt.Errorf("look for data: %w", err)
	}
	if last > 0 || len(snapshots) > 0 {
		return nil
	}
	if err := s.Log.StoreLog(&raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(first)}); err != nil {
		return fmt.Errorf("bootstrap raft: %w", err)
	}
	return nil
}

// Recover replaces the configuration after a quorum was lost. It applies the whole log to machine, which must be empty, and writes the result as a
// snapshot.
func (s *Store) Recover(c *raft.Config, machine raft.FSM, configuration raft.Configuration) error {
	_, transport := raft.NewInmemTransport("") // encodes addresses, sends nothing
	defer transport.Close()
	return raft.RecoverCluster(c, machine, s.Log, s.Log, s.Snapshots, transport, configuration)
}

// Health returns the state of the disk. It touches no file and never waits for one.
func (s *Store) Health() Health { return s.monitor.health() }

// Changed gets a value when [Health.WriteErr] may have changed. It is for one receiver.
func (s *Store) Changed() <-chan struct{} { return s.monitor.changed }

// Close closes the log. All reads and writes must have ended.
func (s *Store) Close() error {
	if err := s.Log.bolt.Close(); err != nil {
		return fmt.Errorf("close log: %w", err)
	}
	return nil
}
