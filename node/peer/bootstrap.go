package peer

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/peer/datadir"
	"github.com/turnout-mqtt/turnout/node/peer/durable"
	"github.com/turnout-mqtt/turnout/node/peer/gossip"
	"github.com/turnout-mqtt/turnout/node/peer/link"
	"github.com/turnout-mqtt/turnout/node/peer/wire"
)

// A bootstrap founds a cluster in four steps. Any gateway may crash during each of them:
//  1. The empty gateway with the lowest id in view, the initiator, asks every other one in view for a promise. An empty gateway promises if it sees no
//     lower id and has promised nothing to another gateway within [Timing.Promise]. It writes the promise to disk before it answers.
//  2. When all have promised, the initiator fixes the voters (the lowest ids) and a new cluster id. It writes this record to disk before it tells
//     anybody.
//  3. It bootstraps Raft from the record and then writes the cluster id.
//  4. It sends the record to the other voters, which do the same. Each voter sends it until every other one has it or has lost its vote, and then
//     deletes it. A voter accepts the record if its promise names the initiator, however old the promise is: it has not been a member since.

// Paths of these calls.
const (
	pathPrepare = "/v1/bootstrap/prepare"
	pathCommit  = "/v1/bootstrap/commit"
)

// bootstrapRecord is the list of voters of a new cluster.
type bootstrapRecord struct {
	Cluster   string            `cbor:"1,keyasint"`
	Initiator fsm.GatewayID     `cbor:"2,keyasint"`
	Voters    []bootstrapMember `cbor:"3,keyasint"`
}

type bootstrapMember struct {
	ID      fsm.GatewayID `cbor:"1,keyasint"`
	Address string        `cbor:"2,keyasint"`
}

type prepareRequest struct {
	Initiator  fsm.GatewayID   `cbor:"1,keyasint"`
	Expect     int             `cbor:"2,keyasint"`
	Candidates []fsm.GatewayID `cbor:"3,keyasint"`
}

type prepareReply struct{}

type commitReply struct{}

// promise is the last one given, to whom and when.
type promise struct {
	to fsm.GatewayID
	at time.Time
}

func (r *bootstrapRecord) validate() error {
	if !wire.IsID(r.Cluster) || !slices.Contains([]int{1, 3, 5}, len(r.Voters)) {
		return errors.New("malformed bootstrap record")
	}
	for i, v := range r.Voters {
		if !wire.IsID(v.ID) || wire.CheckAddress(v.Address) != nil || i > 0 && r.Voters[i-1].ID >= v.ID {
			return errors.New("malformed bootstrap record")
		}
	}
	return nil
}

// configuration is the same on every voter.
func (r *bootstrapRecord) configuration() raft.Configuration {
	var c raft.Configuration
	for _, v := range r.Voters {
		c.Servers = append(c.Servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(v.ID), Address: link.Target{ID: v.ID, Address: v.Address}.ServerAddress()})
	}
	return c
}

// bootstrap leads a bootstrap of the gateways in view, of which this one has the lowest id.
func (m *membership) bootstrap(empty []gossip.Member) {
	started := time.Now()
	if !m.promiseSelf(started) {
		return
	}
	req := prepareRequest{Initiator: m.id, Expect: m.config.Expect}
	for _, g := range empty {
		req.Candidates = append(req.Candidates, g.ID)
	}
	ctx, cancel := context.WithTimeout(m.ctx, m.timing.Promise/3)
	defer cancel()
	errs := make([]error, len(empty))
	var asked sync.WaitGroup
	for i, g := range empty {
		if g.ID == m.id {
			continue
		}
		asked.Go(func() {
			errs[i] = m.link.Call(ctx, link.Target{ID: g.ID, Address: g.Address}, pathPrepare, req, &prepareReply{})
		})
	}
	asked.Wait()
	if err := errors.Join(errs...); err != nil {
		m.logger.Info("not all gateways take part in the bootstrap, trying again", "error", err)
		return
	}
	rec := bootstrapRecord{Cluster: datadir.NewUUID(), Initiator: m.id}
	for _, g := range empty[:m.config.Expect] {
		rec.Voters = append(rec.Voters, bootstrapMember{g.ID, g.Address})
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	// The promises must still hold when the record comes into being.
	if m.raft.Load() != nil || m.promised.to != m.id || time.Since(started) > m.timing.Promise/2 {
		return
	}
	if err := m.adopt(rec); err != nil {
		m.logger.Error("bootstrap", "error", err)
	}
}

// promiseSelf keeps this gateway from promising anything to another one while it leads a bootstrap.
func (m *membership) promiseSelf(now time.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.promised.to != m.id && now.Sub(m.promised.at) < m.timing.Promise {
		return false
	}
	if m.promised.to != m.id {
		// This gateway may write a record of its own now, so it must not accept a late one because of an older promise on disk.
		if err := durable.Remove(m.path(datadir.FilePromise)); err != nil {
			m.logger.Error("bootstrap", "error", err)
			return false
		}
	}
	m.promised = promise{m.id, now}
	return true
}

// answerPrepare promises to take part in another gateway's bootstrap, or refuses.
func (m *membership) answerPrepare(_ context.Context, c link.Request[prepareRequest]) (prepareReply, error) {
	req := c.Body
	deny := func(format string, args ...any) (prepareReply, error) {
		return prepareReply{}, link.Refuse(fsm.CodeConflict, format, args...)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.clusterID() != "" || m.raft.Load() != nil {
		return deny("already a member of an installation")
	}
	if req.Initiator != c.From.Source || !wire.IsID(req.Initiator) || req.Initiator >= m.id || !slices.Contains(req.Candidates, m.id) {
		return deny("not asked for by the gateway with the lowest id")
	}
	if req.Expect != m.config.Expect {
		return deny("this gateway expects %d gateways", m.config.Expect)
	}
	if m.promised.to != req.Initiator && time.Since(m.promised.at) < m.timing.Promise {
		return deny("promised to another gateway")
	}
	if doubt := m.doubt(); doubt != "" {
		return deny("%s", doubt)
	}
	members, empty, err := sortGateways(m.gossip.Alive(), m.info())
	switch {
	case err != nil:
		return deny("%v", err)
	case len(members) > 0:
		return deny("this gateway sees an installation")
	case slices.ContainsFunc(empty, func(g gossip.Member) bool { return g.ID < req.Initiator }):
		return deny("this gateway sees a lower id")
	}
	if err := durable.WriteFile(m.path(datadir.FilePromise), []byte(req.Initiator+"\n")); err != nil {
		return prepareReply{}, link.Refuse(fsm.CodeUnknown, "the promise cannot be stored")
	}
	m.promised = promise{req.Initiator, time.Now()}
	return prepareReply{}, nil
}

// answerCommit accepts the record of a bootstrap that this gateway promised to take part in.
func (m *membership) answerCommit(_ context.Context, c link.Request[bootstrapRecord]) (commitReply, error) {
	rec := c.Body
	if err := rec.validate(); err != nil {
		return commitReply{}, link.Refuse(fsm.CodeInvalid, "%v", err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.raft.Load() != nil {
		if m.clusterID() == rec.Cluster {
			return commitReply{}, nil
		}
		return commitReply{}, link.Refuse(fsm.CodeConflict, "this gateway is a member of another installation")
	}
	to, err := datadir.ReadID(m.path(datadir.FilePromise))
	if err != nil || fsm.GatewayID(to) != rec.Initiator || m.clusterID() != "" {
		return commitReply{}, link.Refuse(fsm.CodeConflict, "this gateway did not promise to take part")
	}
	if !slices.ContainsFunc(rec.Voters, func(v bootstrapMember) bool { return v.ID == m.id }) {
		return commitReply{}, link.Refuse(fsm.CodeConflict, "this gateway is not among the voters")
	}
	// The record may be late: the other voters may have founded another cluster without its initiator. Then this gateway must join that one.
	if !m.seedsTried.Load() {
		return commitReply{}, link.Refuse(fsm.CodeNoLeader, "the addresses of peer.join have not been asked yet")
	}
	if slices.ContainsFunc(m.gossip.Alive(), func(g gossip.Member) bool { return g.Cluster != "" && g.Cluster != rec.Cluster }) {
		return commitReply{}, link.Refuse(fsm.CodeConflict, "this gateway sees another installation")
	}
	if err := m.adopt(rec); err != nil {
		m.logger.Error("bootstrap", "error", err)
		return commitReply{}, link.Refuse(fsm.CodeUnknown, "the bootstrap cannot be stored")
	}
	return commitReply{}, nil
}

// adopt makes this gateway a voter of a new cluster. The caller holds m.mu.
func (m *membership) adopt(rec bootstrapRecord) error {
	b, err := wire.Marshal(rec)
	if err != nil {
		return fmt.Errorf("encode record: %w", err)
	}
	if err := durable.WriteFile(m.path(datadir.FileBootstrap), b); err != nil {
		return err
	}
	return m.finishBootstrap(rec)
}

// finishBootstrap does those steps of a bootstrap that are not done yet. The caller holds m.mu.
func (m *membership) finishBootstrap(rec bootstrapRecord) error {
	if m.clusterID() == "" {
		if err := m.node.bootstrap(rec.configuration()); err != nil {
			return err
		}
	} else if has, err := m.node.hasData(); err != nil || !has {
		// The cluster id is written after the data. So there was data, and this gateway has voted and acknowledged writes with it.
		return errors.Join(err, fmt.Errorf("open data: %s holds %s but no Raft data; move the whole directory aside and keep it, and this gateway joins as a new one",
			m.opts.DataDir, datadir.FileClusterID))
	}
	if err := m.becomeMember(rec.Cluster); err != nil {
		return err
	}
	m.logger.Info("bootstrapped", "cluster", rec.Cluster, "voters", len(rec.Voters), "initiator", rec.Initiator)
	m.spawn(func() { m.deliver(rec) })
	return nil
}

// loadRecord returns the record of an unfinished bootstrap, if there is one.
func (m *membership) loadRecord() (rec bootstrapRecord, ok bool, err error) {
	b, err := durable.ReadFile(m.path(datadir.FileBootstrap), 64<<10)
	if errors.Is(err, fs.ErrNotExist) {
		return rec, false, nil
	}
	if err == nil {
		err = wire.Unmarshal(b, &rec)
	}
	if err == nil {
		err = rec.validate()
	}
	if err != nil {
		return rec, false, fmt.Errorf("read bootstrap record: %w", err)
	}
	return rec, true, nil
}

// deliver sends the record to the other voters until each has it. A voter that was replaced does not need it: it will join.
func (m *membership) deliver(rec bootstrapRecord) {
	missing := slices.DeleteFunc(slices.Clone(rec.Voters), func(v bootstrapMember) bool { return v.ID == m.id })
	for wait := m.timing.Tick; len(missing) > 0; wait = min(2*wait, 10*m.timing.Tick) {
		missing = slices.DeleteFunc(missing, func(v bootstrapMember) bool {
			ctx, cancel := context.WithTimeout(m.ctx, link.RaftTimeout)
			defer cancel()
			err := m.link.Call(ctx, link.Target{ID: v.ID, Address: v.Address}, pathCommit, rec, &commitReply{})
			var refused *link.CallError
			switch {
			case errors.As(err, &refused) && refused.Code == fsm.CodeConflict:
				m.setProblem(slog.LevelWarn, fmt.Sprintf("gateway %s takes no part in the bootstrap that this one led or followed: %s. "+
					"If the others have an installation without this gateway, move its data_dir aside", v.ID, refused.Message))
			case err != nil:
				m.logger.Info("bootstrap record not delivered", "voter", v.ID, "error", err)
			}
			return err == nil || m.replaced(v.ID)
		})
		if len(missing) > 0 {
			sleep.For(m.ctx, wait)
		}
		if m.ctx.Err() != nil {
			return
		}
	}
	m.setProblem(slog.LevelInfo, "")
	if err := durable.Remove(m.path(datadir.FileBootstrap)); err != nil {
		m.logger.Warn("bootstrap record not deleted", "error", err)
	}
}

// replaced reports whether the Raft configuration has voters and the gateway id is not one of them.
func (m *membership) replaced(id fsm.GatewayID) bool {
	voters := votersOf(m.raft.Load().servers())
	return len(voters) > 0 && !slices.ContainsFunc(voters, func(s raft.Server) bool { return s.ID == raft.ServerID(id) })
}
