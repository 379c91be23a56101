package peer

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/backup"
	"github.com/turnout-mqtt/turnout/node/peer/credentials"
	"github.com/turnout-mqtt/turnout/node/peer/datadir"
	"github.com/turnout-mqtt/turnout/node/peer/gossip"
	"github.com/turnout-mqtt/turnout/node/peer/liblog"
	"github.com/turnout-mqtt/turnout/node/peer/link"
	"github.com/turnout-mqtt/turnout/node/peer/recovery"
)

// Peer is this gateway among the gateways. Its methods may be called from any goroutine between Open and Close.
type Peer struct {
	core

	membership membership
	admission  admission
	callers    callers
	duties     duties

	proposer   proposer
	levels     levels
	leadership leadership
	leaders    leaders
	node       raftNode
	disk       diskWatch

	files    keyFiles
	clocks   clocks
	security securityWatch
	backups  *backup.Backups

	frozen   *Status // set only in the stand-in for a suspended Peer
	frozenAt time.Time
	lastKeys [][]byte // of gossip before a suspension

	spaced sync.WaitGroup      // of raftstore.Store.WatchSpace, which writes and may hang
	via    func(string) string // tests only: link.Dialer.Via
}

// New checks the options and allocates. Nothing runs and nothing is on disk before Open.
func New(o Options) (*Peer, error) {
	if err := o.Config.Validate(); err != nil {
		return nil, err
	}
	switch {
	case o.DataDir == "":
		return nil, errors.New("data_dir: must not be empty")
	case o.Config.AutoTLS: // Validate lets it pass without TLS
		return nil, errors.New("peer.auto_tls: the certificate was not prepared")
	case o.Tables == nil:
		return nil, errors.New("tables: must not be nil")
	}
	if err := link.CheckCalls(o.Calls); err != nil {
		return nil, err
	}
	if err := o.Config.TLS.CheckName(o.Name); err != nil {
		return nil, err
	}
	// What the cluster would refuse later is refused here, where somebody reads it.
	row := fsm.PutGateway{Gateway: fsm.Gateway{
		ID: "x", Name: o.Name, Zone: o.Zone, Release: o.Release, APIAddress: o.APIAddress, PeerAddress: "localhost:1",
	}}
	if err := row.Validate(); err != nil {
		return nil, fmt.Errorf("describe gateway: %w", err)
	}
	seed := o.Seed
	seed.ClusterID, seed.Secret = "x", make([]byte, secretBytes)
	if err := (&fsm.Init{Settings: seed}).Validate(); err != nil {
		return nil, fmt.Errorf("check bootstrap settings: %w", err)
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	metrics, err := NewMetrics(o.Registerer)
	if err != nil {
		return nil, err
	}
	return allocate(o, metrics), nil
}

// allocate returns a Peer for options that New has checked.
func allocate(o Options, metrics *Metrics) *Peer {
	p := &Peer{
		core: core{
			opts: o, config: o.Config, timing: o.Timing.withDefaults(), tables: o.Tables, metrics: metrics, logger: o.Logger,
		},
		backups: backup.New(o.Tables, filepath.Join(o.DataDir, fileSpool)),
	}
	p.assemble()
	p.alarms.logger = o.Logger
	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p
}

// assemble connects the parts with the core and with each other.
func (p *Peer) assemble() {
	c := &p.core
	p.leadership = leadership{core: c, terms: newTerms(), apply: p.proposer.applyHere}
	p.node = raftNode{
		core: c, starting: &p.membership.mu, terms: p.leadership.terms, logs: liblog.NewRaft(p.logger),
		onSnapshot: func(raft.SnapshotMeta) { p.alarms.set(alarmSnapshot, "") },
	}
	p.disk = diskWatch{core: c, terms: p.leadership.terms}
	p.levels = levels{core: c, apply: p.proposer.applyHere}
	p.proposer = proposer{core: c, levels: &p.levels, levelOf: fsm.FeaturesOf, stuck: &p.node.stuck}
	p.membership = membership{core: c, node: &p.node, admission: &p.admission, propose: p.Propose}
	p.admission = admission{core: c, apply: p.proposer.applyHere, isDetached: p.Detached}
	p.callers = callers{core: c, barrier: p.proposer.barrier}
	p.duties = duties{core: c}
	p.leaders = leaders{core: c, removed: &p.membership.removed}
	p.files = keyFiles{core: c}
	p.clocks = clocks{core: c}
	p.security = securityWatch{core: c, clocks: &p.clocks, files: &p.files}
}

// CertificateEnd returns when the certificate for other gateways ends, or its authority if that is first; zero without TLS.
func (p *Peer) CertificateEnd() time.Time { return p.files.certificates.Until() }

// Open begins: it reads the data directory, listens, starts gossip, and starts Raft if this gateway is a member already. It does not wait
// for other gateways, for a leader or for a quorum; [Peer.Recall] does. After an error everything is closed again and the Peer is of no more use.
func (p *Peer) Open(ctx context.Context) error {
	p.life.Lock()
	if p.opened || p.closed {
		p.life.Unlock()
		return errors.New("open peer: opened before")
	}
	p.opened = true
	p.life.Unlock()
	if err := p.open(ctx); err != nil {
		return errors.Join(err, p.shutDown(p.inherited.Load() == nil))
	}
	return nil
}

func (p *Peer) open(ctx context.Context) error {
	if err := link.CheckCalls(p.opts.Calls); err != nil { // some were added after New
		return err
	}
	if err := datadir.Make(p.opts.DataDir); err != nil {
		return err
	}
	if err := recovery.Check(p.opts.DataDir); err != nil {
		return err
	}
	id, err := datadir.LoadGatewayID(p.opts.DataDir)
	if err != nil {
		return err
	}
	p.id = id
	p.logger = p.logger.With("gateway", string(id))
	p.alarms.logger = p.logger
	cluster, err := datadir.ReadID(p.path(datadir.FileClusterID))
	if err != nil {
		return err
	}
	if cluster != "" {
		p.cluster.Store(&cluster)
	}
	if p.files.certificates == nil {
		if p.files.certificates, err = credentials.Open(p.config.TLS, p.opts.Name, p.opts.Now); err != nil {
			return err
		}
	}
	p.clocks.certificates = p.files.certificates
	if err := p.node.openStore(); err != nil {
		return err
	}
	// Of a restore that a crash cut short: behind the lock on the log, or it might be one that another process is making.
	if err := os.RemoveAll(p.path(fileSpool)); err != nil {
		return fmt.Errorf("remove spool: %w", err)
	}
	listener, err := link.ListenWith(ctx, p.opts.Listen, p.config.Address)
	if err != nil {
		return err
	}
	p.membership.loadSign()
	p.link = p.newLink(listener)
	p.expose(p.link.Abort)
	if p.address, err = advertised(p.config.Address, p.config.Advertise, listener.Addr()); err != nil {
		return err
	}
	if err := p.openGossip(); err != nil {
		return err
	}
	p.handleCalls()
	p.proposer.handleCalls()
	p.membership.handleCalls()
	p.admission.handleCalls()
	p.duties.handleCalls()
	p.link.Start()
	p.spawn(p.disk.run)
	p.spaced.Go(func() { p.store.WatchSpace(p.ctx, p.timing.Tick) })
	if err := checkRelease(p.store, p.opts.DataDir, p.tables.Knows()); err != nil {
		return err
	}
	if err := p.membership.resume(); err != nil {
		return err
	}
	p.membership.judgeDetachment()
	p.leaders.last = time.Now()
	p.metrics.peer.Store(p)
	p.spawn(p.membership.enrol)
	p.spawn(p.membership.rejoin)
	p.spawn(p.membership.stayRegistered)
	p.spawn(p.node.follow)
	p.spawn(p.security.run)
	p.spawn(p.leaders.run)
	p.spawn(p.node.watchLog)
	p.spawn(p.node.watchCommitted)
	p.spawn(func() { p.RunWhileLeader(p.ctx, p.duties.keepVoters) })
	p.spawn(func() { p.RunWhileLeader(p.ctx, p.levels.keepRaised) })
	p.spawn(func() { p.RunWhileLeader(p.ctx, p.duties.compareTables) })
	p.spawn(func() { p.RunWhileLeader(p.ctx, p.duties.watchFollowers) })
	p.logger.Info("peer opened", "address", p.address, "gossip", p.gossip.Address(), "cluster", p.ClusterID(), "tls", p.config.TLS.Enabled())
	p.warnInsecure()
	p.warnLoopbackNames(listener.Addr())
	return nil
}

// Close stops everything and waits for it: leadership is handed over, gossip told, Raft stopped, connections cut, files closed.
// It may be called again, and then returns nil at once.
//
// A write that hangs in the kernel cannot be ended. Close does not wait for it: it returns errStuck, and leaves behind the goroutine that writes,
// what waits for it, and the file of the log open. Whoever ends the process then must have closed the listeners for devices before, because a
// process with such a write may live on, with every listener that it has.
func (p *Peer) Close() error { return p.shutDown(true) }

// shutDown is Close. Without a goodbye, gossip goes on showing this gateway for some seconds.
func (p *Peer) shutDown(goodbye bool) error {
	p.life.Lock()
	if p.closed {
		p.life.Unlock()
		return nil
	}
	p.closed = true
	p.life.Unlock()

	p.membership.mu.Lock() // whoever starts Raft now has done so or will see closed
	c := p.raft.Load()
	p.membership.mu.Unlock()
	var errs []error
	if c != nil {
		// Before p.ctx ends: handing over needs the connections of this gateway.
		errs = append(errs, p.node.stop(c))
	}
	p.cancel()
	if !p.within(p.running.Wait) || !p.within(p.spaced.Wait) {
		errs = append(errs, fmt.Errorf("stop tasks: %w", errStuck))
	}
	if p.gossip != nil && goodbye {
		errs = append(errs, p.gossip.Close(p.timing.Leave))
	} else if p.gossip != nil {
		errs = append(errs, p.gossip.Stop())
	}
	if p.link != nil {
		p.link.Close()
	}
	if p.store != nil && !errors.Is(errors.Join(errs...), errStuck) {
		errs = append(errs, p.store.Close())
	}
	p.metrics.peer.CompareAndSwap(p, nil)
	return errors.Join(errs...)
}

// newLink returns the port between gateways on a listener.
func (p *Peer) newLink(listener net.Listener) *link.Link {
	return link.New(listener, link.Config{
		Dialer: link.Dialer{
			Life: p.ctx, Self: p.id, Name: p.files.certificates.Label(), Timeout: p.timing.Handshake, Cluster: p.ClusterID, Elsewhere: p.gossipedAddress,
			TLS: p.files.certificates.Client, Identify: p.checkCertificate, TLSFailed: p.clocks.noteTLS, Via: p.via,
			IsClone: p.membership.detached.copied.Load,
		},
		ServerTLS: p.files.certificates.Server, Trusts: p.files.certificates.Trusts, Calls: p.opts.Calls, Logger: p.logger,
		Streams: p.opts.Streams, Guests: p.opts.Guests, CheckMember: p.callers.checkMember,
		Mistaken: p.membership.noteExpected,
		Refused:  func(r link.Refusal) { p.metrics.refused.WithLabelValues(r.String()).Inc() },
	})
}

// gossipedAddress is where gossip last saw a gateway. It lets gateways that all came back with new addresses elect a leader, who
// then writes the addresses into the configuration. A leader that has settled does not use it for Raft: it is told the new address
// by the gateway itself, and Raft should not be replicating to a server while that server's address is being changed.
func (p *Peer) gossipedAddress(id fsm.GatewayID, why link.Purpose) string {
	if why == link.ForRaft && p.IsLeader() && p.leadership.terms.age() > settled*p.timing.Election {
		return ""
	}
	m, _ := p.gossip.Find(id)
	return m.Address
}

// settled is after how many election timeouts a leader relies on the addresses in the configuration.
const settled = 5

// secretBytes is the length of the cluster's secret, a key for HMAC-SHA256.
const secretBytes = 32

func randomSecret() []byte {
	b := make([]byte, secretBytes)
	rand.Read(b)
	return b
}

// openGossip starts to gossip.
func (p *Peer) openGossip() error {
	keys, first, err := credentials.OpenGossipKeys(p.config.GossipKeysFile)
	if err != nil && p.lastKeys != nil {
		first = p.lastKeys
	} else if err != nil {
		return err
	}
	allowed, err := p.config.allowed()
	if err != nil {
		return fmt.Errorf("gossip_allow: %w", err)
	}
	p.gossip, err = gossip.Open(gossip.Config{
		Life: p.ctx, Address: p.config.GossipAddress, Advertise: p.config.GossipAdvertise, Allow: allowed, Keys: first, Probe: p.timing.Probe,
		Self: p.info(), LastPort: p.inheritance().GossipPort, Cluster: p.ClusterID, Logger: p.logger,
	})
	if err != nil {
		return err
	}
	keys.Install = p.gossip.SetKeys
	p.files.gossipKeys = keys
	p.expose(p.gossip.Abort)
	return nil
}

// SetDraining tells the other gateways, by gossip, that this one is about to stop. It does not wait, and nothing follows from it but what
// they show their operators.
func (p *Peer) SetDraining() {
	if p.draining.Swap(true) || p.gossip == nil {
		return
	}
	p.spawn(func() {
		if err := p.gossip.Announce(p.info(), p.timing.Leave); err != nil {
			p.logger.Info("gossip not told of draining", "error", err)
		}
	})
}
