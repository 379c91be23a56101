package peer

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/datadir"
	"github.com/turnout-mqtt/turnout/node/peer/durable"
	"github.com/turnout-mqtt/turnout/node/peer/gossip"
	"github.com/turnout-mqtt/turnout/node/peer/link"
)

// membership is this gateway's own place in the cluster:
//   - without data it joins the cluster that gossip shows (join.go), or founds one with other empty gateways (bootstrap.go);
//   - as a member it keeps its address and its row in the roster right, and notices if it was removed (register.go);
//   - all the time it brings gossip together with gateways that are missing there (rejoin.go).
//
// It is always a leader that adds, promotes and removes members: see admission and duties.
type membership struct {
	*core
	node      *raftNode
	admission *admission
	propose   func(context.Context, fsm.Command) (fsm.Result, error)

	// mu is held while this gateway becomes a member, from the check that it may until Raft runs, and while Raft is started again. core.life and
	// the lock of gossip may be taken under it.
	mu       sync.Mutex
	promised promise // guarded by mu

	problem     atomic.Pointer[string]   // why this gateway is not a member, for people
	seedsTried  atomic.Bool              // the addresses of peer.join have been asked once
	silentSeeds atomic.Pointer[[]string] // those that did not answer in the last round

	ready    atomic.Bool // the tables were complete and the row right once since the start
	removed  atomic.Bool // the Raft configuration does not have this gateway
	removal  removalNotice
	detached detachment
	row      rowWriter
}

// handleCalls registers the handlers for bootstraps and for the notice that this gateway was removed.
func (m *membership) handleCalls() {
	link.Handle(m.link, link.Route{Path: pathPrepare}, m.answerPrepare)
	link.Handle(m.link, link.Route{Path: pathCommit}, m.answerCommit)
	link.Handle(m.link, link.Route{Path: pathRemoved, Members: true}, m.answerRemoved)
}

// resume starts Raft if this gateway was a member, and goes on with a bootstrap that a crash interrupted.
func (m *membership) resume() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	record, unfinished, err := m.loadRecord()
	if err != nil {
		return err
	}
	if unfinished {
		m.resumed.Store(m.clusterID() != "") // written after the data
		return m.finishBootstrap(record)
	}
	has, err := m.node.hasData()
	if err != nil || !has {
		return err
	}
	if m.clusterID() == "" {
		return fmt.Errorf("open data: %s holds Raft data but no %s; restore the file, or move the whole directory aside and keep it", m.opts.DataDir, datadir.FileClusterID)
	}
	m.resumed.Store(true)
	return m.becomeMember(m.clusterID())
}

// becomeMember writes the cluster id and starts Raft. The caller holds m.mu and has made sure that Raft may run.
func (m *membership) becomeMember(cluster string) error {
	if m.clusterID() != cluster {
		if err := durable.WriteFile(m.path(datadir.FileClusterID), []byte(cluster+"\n")); err != nil {
			return err
		}
		m.cluster.Store(&cluster)
	}
	if err := durable.Remove(m.path(datadir.FilePromise)); err != nil {
		return err
	}
	if err := m.node.start(); err != nil {
		return err
	}
	m.spawn(func() {
		if err := m.gossip.Announce(m.info(), time.Second); err != nil {
			m.logger.Info("others not told of membership", "error", err)
		}
	})
	return nil
}

// setProblem keeps for the status why this gateway is not a member. It logs the reason if it is new.
func (m *membership) setProblem(level slog.Level, text string) {
	old := m.problem.Swap(&text)
	if text != "" && (old == nil || *old != text) {
		m.logger.Log(m.ctx, level, "not a member yet", "reason", text)
	}
}

// enrol runs until this gateway is a member.
func (m *membership) enrol() {
	var seen view
	for m.raft.Load() == nil && m.ctx.Err() == nil {
		m.tryEnrol(&seen)
		select {
		case <-m.gossip.Changed():
		case <-time.After(m.timing.Tick):
		case <-m.ctx.Done():
		}
	}
}

// tryEnrol joins the cluster that gossip shows, or starts a bootstrap if there is none and the gateways in view agree.
func (m *membership) tryEnrol(seen *view) {
	members, empty, err := sortGateways(m.gossip.Alive(), m.info())
	switch {
	case err != nil:
		m.setProblem(slog.LevelError, err.Error())
		return
	case len(members) > 0 && !m.seedsTried.Load(): // a seed may belong to another cluster, so wait for all of them
		return
	case len(members) > 0:
		m.setProblem(slog.LevelInfo, "")
		m.joinCluster(members)
		return
	case m.clusterID() != "":
		m.setProblem(slog.LevelWarn, "this gateway belongs to an installation but has no data; it waits for a member to join again")
		return
	}
	ids := make([]fsm.GatewayID, len(empty))
	for i, g := range empty {
		ids[i] = g.ID
	}
	unchanged := seen.unchanged(ids)
	if len(empty) < m.config.Expect {
		m.setProblem(slog.LevelInfo, fmt.Sprintf("%d of %d gateways in view; waiting for the others to bootstrap", len(empty), m.config.Expect))
		return
	}
	// A single gateway without seeds has nobody to wait for. Otherwise the seeds must have been asked, and the view must be stable.
	alone := m.config.Expect == 1 && len(m.config.Join) == 0 && len(empty) == 1
	if doubt := m.doubt(); doubt != "" && !alone {
		m.setProblem(slog.LevelWarn, doubt)
		return
	}
	m.setProblem(slog.LevelInfo, "")
	if !alone && unchanged < m.timing.View {
		return
	}
	if ids[0] == m.id {
		m.bootstrap(empty)
	}
}

// doubt says why there may be a cluster that this gateway should join instead of founding one. It is empty if there is no doubt. If several empty
// gateways agree that there is no cluster, that is some proof. With expect: 1 nobody else agrees, so every seed must have answered.
func (m *membership) doubt() string {
	silent := m.silentSeeds.Load()
	switch {
	case !m.seedsTried.Load():
		return "the addresses of peer.join have not been asked yet"
	case m.config.Expect == 1 && len(*silent) > 0:
		return fmt.Sprintf("no answer from %s, which may belong to an installation, so none is founded with expect: 1; start it, or take it out of peer.join",
			strings.Join(*silent, ", "))
	}
	return ""
}

// sortGateways sorts the gateways that are up into members of the cluster that self should join, and empty gateways that expect as many as self does.
// If there are members, it returns no empty ones. After an error self must neither join nor bootstrap.
func sortGateways(alive []gossip.Member, self gossip.Info) (members, empty []gossip.Member, err error) {
	for _, g := range alive {
		switch {
		case g.ID == self.ID:
			empty = append(empty, g)
		case g.Cluster == "" && g.Expect != self.Expect:
			err = fmt.Errorf("gateway %s expects %d gateways, this one %d: no bootstrap until they agree", g.ID, g.Expect, self.Expect)
		case g.Cluster == "":
			empty = append(empty, g)
		case self.Cluster != "" && g.Cluster != self.Cluster:
		case len(members) > 0 && members[0].Cluster != g.Cluster:
			return nil, nil, fmt.Errorf("gossip shows two clusters of gateways, %s and %s: not joining either", members[0].Cluster, g.Cluster)
		default:
			members = append(members, g)
		}
	}
	if len(members) > 0 {
		return members, nil, nil
	}
	return nil, empty, err
}

// view is the empty gateways that were seen last, and since when they are the same.
type view struct {
	ids   []fsm.GatewayID
	since time.Time
}

// unchanged returns for how long the same ids have been in view.
func (v *view) unchanged(ids []fsm.GatewayID) time.Duration {
	if !slices.Equal(v.ids, ids) || v.since.IsZero() {
		v.ids, v.since = ids, time.Now()
	}
	return time.Since(v.since)
}
