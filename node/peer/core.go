package peer

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/gossip"
	"github.com/turnout-mqtt/turnout/node/peer/link"
	"github.com/turnout-mqtt/turnout/node/peer/raftstore"
)

// core is what the parts of a Peer share: who this gateway is, its connections to others, the tables and the Raft node. Each part embeds a pointer to
// it and keeps its own state, with its own lock, to itself.
type core struct {
	// Set by New.
	opts    Options
	config  Config
	timing  Timing
	logger  *slog.Logger
	metrics *Metrics
	tables  *fsm.Tables
	ctx     context.Context // ended by Close
	cancel  context.CancelFunc

	// Set by Open, unchanged afterwards.
	id      fsm.GatewayID
	address string // of the port for other gateways, as they dial it
	store   *raftstore.Store
	resumed atomic.Bool // the data directory belonged to a member; set by membership, when others may ask already
	link    *link.Link
	gossip  *gossip.Gossip

	cluster     atomic.Pointer[string]    // nil while not a member
	raft        atomic.Pointer[consensus] // nil while not a member
	complete    atomic.Bool               // the tables have caught up with a leader since the start
	established atomic.Uint64             // the term in which this leader has applied everything that was acknowledged before; 0 for none
	draining    atomic.Bool               // SetDraining was called
	inherited   atomic.Pointer[Standing]  // nil after an ordinary start
	onTrial     atomic.Bool               // the process that this one inherited from may come back
	alarms      alarms
	proposals   proposals

	// changing is held by a leader that changes the Raft configuration or the feature level, and by a restore. It is taken alone, or during backup.Backups.Restore.
	changing sync.Mutex
	raising  fsm.Features // the level that this gateway last proposed; guarded by changing

	tasks
}

// self is where other gateways reach this one.
func (c *core) self() link.Target { return link.Target{ID: c.id, Address: c.address} }

// clusterID returns the cluster that this gateway is a member of, empty if there is none.
func (c *core) clusterID() string {
	if id := c.cluster.Load(); id != nil {
		return *id
	}
	return ""
}

// isLeader reports whether this gateway leads, as far as it knows.
func (c *core) isLeader() bool {
	node := c.raft.Load()
	return node != nil && node.leads()
}

// noteComplete records that the tables have caught up with a leader since the start.
func (c *core) noteComplete() {
	if !c.complete.Swap(true) {
		c.logger.Info("tables complete", "index", c.tables.Index())
	}
}

// info is what this gateway says about itself in gossip.
func (c *core) info() gossip.Info {
	return gossip.Info{
		ID: c.id, Cluster: c.clusterID(), Expect: c.config.Expect, Address: c.address,
		Name: c.opts.Name, Zone: c.opts.Zone, Release: c.opts.Release, Draining: c.draining.Load(),
	}
}

// nameOf returns a gateway's name for messages to people: the one in the roster, or its id.
func (c *core) nameOf(id fsm.GatewayID) string {
	if row, ok := c.tables.Topology().Gateway(id); ok {
		return row.Name
	}
	return string(id)
}

// statusOf asks a gateway for its status. It waits at most as long as a handshake may take.
func (c *core) statusOf(ctx context.Context, at link.Target) (statusReply, error) {
	ctx, cancel := context.WithTimeout(ctx, c.timing.Handshake)
	defer cancel()
	var reply statusReply
	if err := c.link.Probe(ctx, at, pathStatus, struct{}{}, &reply); err != nil {
		return statusReply{}, err
	}
	if reply.ID != at.ID {
		return statusReply{}, errors.New("another gateway answers")
	}
	return reply, nil
}

// askServers asks the other servers for their status, all at once. It passes each result to onResult, with the index
// of the server. These calls may run at the same time.
func (c *core) askServers(ctx context.Context, servers []raft.Server, onResult func(int, statusReply, error)) {
	var asked sync.WaitGroup
	for i, s := range servers {
		if at, err := link.ParseTarget(string(s.Address)); err == nil && at.ID != c.id {
			asked.Go(func() {
				status, err := c.statusOf(ctx, at)
				onResult(i, status, err)
			})
		}
	}
	asked.Wait()
}

// tasks are the goroutines that Close waits for, and what Abandon closes.
type tasks struct {
	life      sync.Mutex // guards what follows
	opened    bool
	closed    bool // no task starts any more
	abandoned bool
	exposed   []func() // close what others reach, and wait for nothing
	running   sync.WaitGroup
}

// spawn runs f as a task that Close waits for. Once Close has begun it does nothing.
func (t *tasks) spawn(f func()) {
	t.life.Lock()
	defer t.life.Unlock()
	if !t.closed {
		t.running.Go(f)
	}
}

// path returns the path of a file in the data directory.
func (c *core) path(name string) string { return filepath.Join(c.opts.DataDir, name) }
