package peer

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/backup"
	"github.com/turnout-mqtt/turnout/node/peer/link"
	"github.com/turnout-mqtt/turnout/node/peer/raftstore"
)

// consensus is the running Raft node of this gateway with its transport.
type consensus struct {
	*raft.Raft
	transport *link.RaftTransport
	stream    *link.RaftStream
	store     *raftstore.NodeLog
	snapshots raft.SnapshotStore
	halted    chan struct{} // closed when Raft is told to stop
	machine   *tablesFSM
	// maxTrailing is how many entries stay in the log after a snapshot if they and the tables are small.
	maxTrailing uint64
	minEntries  uint64 // between two snapshots of small tables
	notify      chan bool
	stop        chan struct{}
	stopping    sync.Once // closes stop
	drained     sync.WaitGroup
	replacing   atomic.Bool // restart is to put another node in the place of this one

	restores backup.Transfers
	halting  sync.Once
	waits    atomic.Bool   // halt waits for a restore
	ended    chan struct{} // closed when Raft has stopped after halt
	haltErr  error         // valid after ended
}

// raftNode starts, restarts and stops Raft on this gateway. The other parts use the running node, which is in core.raft.
type raftNode struct {
	*core
	starting   *sync.Mutex // membership.mu, held while Raft is started or restarted
	terms      *terms
	logs       hclog.Logger
	tune       func(*raft.Config)      // tests only
	faults     raftstore.Disk          // tests only: raftstore.Options.Disk
	onSnapshot func(raft.SnapshotMeta) // tests replace it

	compactor raftstore.Compactor
	stuck     stuckTransfer
}

// raftConfig returns Raft's options. Many entries stay in the log after a snapshot, so that a gateway that was away for a while needs no snapshot.
func (n *raftNode) raftConfig(notify chan<- bool) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(n.id)
	c.HeartbeatTimeout = n.timing.Heartbeat
	c.ElectionTimeout = n.timing.Election
	c.LeaderLeaseTimeout = n.timing.Lease
	c.CommitTimeout = n.timing.Commit
	c.SnapshotThreshold = 8192
	c.SnapshotInterval = 60 * time.Second
	c.TrailingLogs = 10240
	c.ShutdownOnRemove = false // Close alone stops Raft, in its order
	c.NoLegacyTelemetry = true
	c.NoSnapshotRestoreOnStart = true // loadTables did
	c.NotifyCh = notify
	c.Logger = n.logs
	if n.tune != nil {
		n.tune(c)
	}
	return c
}

// hasData reports whether the data directory has a log, a vote or a snapshot.
func (n *raftNode) hasData() (bool, error) { return n.store.HasData() }

// bootstrap writes the first configuration to an empty store.
func (n *raftNode) bootstrap(c raft.Configuration) error {
	return n.store.Bootstrap(n.raftConfig(nil), c)
}

// start starts Raft on the stored data. The caller holds n.starting and has made sure that this gateway may take part.
func (n *raftNode) start() error {
	n.life.Lock()
	closed := n.closed
	n.life.Unlock()
	if closed {
		return errors.New("start raft: closing")
	}
	machine, err := n.loadTables()
	if err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	out := n.link.NewRaftStream(n.self().ServerAddress())
	c := &consensus{
		stream:    out,
		transport: link.NewRaftTransport(out, n.logs, n.leadsInTerm),
		halted:    make(chan struct{}),
		machine:   machine,
		notify:    make(chan bool, 16),
		stop:      make(chan struct{}),
		ended:     make(chan struct{}),
	}
	c.store, c.snapshots = n.store.ForNode(c.halted)
	// Raft blocks on this channel, so it is drained from before Raft starts until after it stopped.
	c.drained.Add(1)
	go n.followLeadership(c)
	if err := n.newRaft(c); err != nil {
		c.transport.Close()
		c.stream.CloseAll()
		c.unfollow()
		return fmt.Errorf("start raft: %w", err)
	}
	n.raft.Store(c)
	n.link.ServeRaft(out)
	return nil
}

// newRaft creates and starts the Raft node of c. If Raft panics while it reads its files, newRaft returns that as an error.
func (n *raftNode) newRaft(c *consensus) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = fmt.Errorf("%v", r)
		}
	}()
	conf := n.raftConfig(c.notify)
	c.maxTrailing, c.minEntries = conf.TrailingLogs, conf.SnapshotThreshold
	c.Raft, err = raft.NewRaft(conf, c.machine, c.store, c.store, c.snapshots, c.transport)
	// From here on Raft's own goroutines use the store, and would panic over its errors.
	c.store.Started()
	return err
}

// restart replaces c by a new Raft node, which reads everything from the disk again. Meanwhile the tables still answer, and they never go back to an
// older state. After an error no node runs, and the caller has to try again.
func (n *raftNode) restart(c *consensus) error {
	n.starting.Lock()
	defer n.starting.Unlock()
	if n.raft.Load() != c {
		return nil
	}
	c.replacing.Store(true)
	if err := n.halt(c); errors.Is(err, errStuck) { // the write that hangs may still end
		return err
	}
	c.unfollow()
	return n.start()
}

// followLeadership tells terms when Raft gains or loses leadership.
func (n *raftNode) followLeadership(c *consensus) {
	defer c.drained.Done()
	for {
		select {
		case leading := <-c.notify:
			n.terms.set(leading)
		case <-c.stop:
			n.terms.set(false)
			return
		}
	}
}

// unfollow ends followLeadership.
func (c *consensus) unfollow() {
	c.stopping.Do(func() { close(c.stop) })
	c.drained.Wait()
}

// stop hands leadership over if there is another voter, and stops Raft. The error is errStuck if Raft did not stop.
func (n *raftNode) stop(c *consensus) error {
	if c.State() == raft.Leader && len(votersOf(c.servers())) > 1 && !c.stream.Isolated() {
		transferred := make(chan error, 1)
		go func() { transferred <- c.LeadershipTransfer().Error() }() // ends with Raft at the latest
		select {
		case err := <-transferred:
			if err != nil {
				n.logger.Info("leadership not handed over", "error", err)
			}
		case <-time.After(2 * n.timing.Election):
		}
	}
	n.proposals.drain(2 * n.timing.Election)
	err := n.halt(c)
	c.unfollow()
	return err
}

// errStuck says that a write to the disk hangs.
var errStuck = errors.New("a write to data_dir does not end")

// halt stops Raft. It closes Raft's connections meanwhile, so that no unanswered call and no stalled snapshot delays the stop. If Raft has read a backup,
// halt waits up to restoreStop longer until it is restored (backup.Transfers). If a write hangs, halt gives up after stopWait. A goroutine stays behind and
// stops Raft if the write ends after all. A second call waits for the same stop.
func (n *raftNode) halt(c *consensus) error {
	c.halting.Do(func() {
		restores := c.restores.Stop()
		c.waits.Store(len(restores) > 0)
		var stopped raft.Future
		stop := func() {
			stopped = c.Shutdown() // once: a second future of it would not wait
			close(c.halted)
		}
		if len(restores) == 0 {
			stop()
		}
		err := c.transport.Close()
		c.stream.CloseAll()
		go func() {
			if len(restores) > 0 {
				c.restores.Wait(restores, c.AppliedIndex)
				c.waits.Store(false)
				stop()
			}
			c.haltErr = errors.Join(err, stopped.Error())
			close(c.ended)
		}()
	})
	wait := n.stopWait()
	if c.waits.Load() && !n.diskHealth().Hung {
		wait += restoreStop
	}
	defer c.transport.CloseStreams()
	select {
	case <-c.ended:
		return c.haltErr
	case <-time.After(wait):
		return c.stuckError()
	}
}

// servers returns the latest configuration, empty if Raft does not give it.
func (c *consensus) servers() []raft.Server {
	f := c.GetConfiguration()
	if f.Error() != nil {
		return nil
	}
	return f.Configuration().Servers
}

// leadsInTerm reports whether this gateway leads in the term and has the server in its configuration.
func (n *raftNode) leadsInTerm(id raft.ServerID, term uint64) bool {
	c := n.raft.Load()
	return c == nil || c.State() == raft.Leader && c.CurrentTerm() == term && slices.ContainsFunc(c.servers(), func(s raft.Server) bool { return s.ID == id })
}

// leads reports whether this gateway leads as far as it knows. One that is cut off from the others leads nobody.
func (c *consensus) leads() bool { return c.State() == raft.Leader && !c.stream.Isolated() }

// leader returns the gateway that leads as far as this one knows. A candidate knows none. Raft may still name one: it
// notes the sender of a message that arrives as an election begins, and failed elections never clear that.
func (c *consensus) leader() (link.Target, bool) {
	address, id := c.LeaderWithID()
	if id == "" || address == "" || c.State() == raft.Candidate {
		return link.Target{}, false
	}
	t, err := link.ParseTarget(string(address))
	if err != nil || t.ID != fsm.GatewayID(id) {
		return link.Target{}, false
	}
	return t, true
}

func votersOf(servers []raft.Server) []raft.Server {
	var voters []raft.Server
	for _, s := range servers {
		if s.Suffrage == raft.Voter {
			voters = append(voters, s)
		}
	}
	return voters
}
