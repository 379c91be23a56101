package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/applications"
	"github.com/turnout-mqtt/turnout/node/command"
	"github.com/turnout-mqtt/turnout/node/directory"
	"github.com/turnout-mqtt/turnout/node/filewatch"
	"github.com/turnout-mqtt/turnout/node/fleet"
	"github.com/turnout-mqtt/turnout/node/internal/autotls"
	"github.com/turnout-mqtt/turnout/node/internal/duty"
	"github.com/turnout-mqtt/turnout/node/ledger"
	"github.com/turnout-mqtt/turnout/node/locate"
	"github.com/turnout-mqtt/turnout/node/moves"
	"github.com/turnout-mqtt/turnout/node/outage"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/node/registry"
	"github.com/turnout-mqtt/turnout/node/retained"
	"github.com/turnout-mqtt/turnout/node/traffic"
	"github.com/turnout-mqtt/turnout/node/transit"
	"github.com/turnout-mqtt/turnout/node/upgrade"
	"github.com/turnout-mqtt/turnout/node/upstream"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/node/webhook"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/application"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
	"github.com/turnout-mqtt/turnout/proxy/listen"
)

// Options are what a Node gets from the process around it.
type Options struct {
	Logger     *slog.Logger          // nil discards
	Registerer prometheus.Registerer // needed: every part registers its metrics there
	Gatherer   prometheus.Gatherer   // needed: what /metrics serves
	Release    string                // version of the binary
	Listen     listen.Func           // supplies all listening sockets except those of gossip; nil: bind new ones
	Brokers    []string              // "host:port" of the nodes of the cluster "default"; may be empty
	Alone      bool                  // the process has no other gateway, so this one may change GOMAXPROCS
	Process    *upgrade.Process      // replaces Listen; nil: the gateway cannot be upgraded
	QuorumWait time.Duration         // how long Close may wait while the quorum depends on this gateway
}

// Node is one gateway.
type Node struct {
	config    Config
	log       *slog.Logger
	tables    *fsm.Tables
	peer      *peer.Resumable
	manager   *upstream.Manager
	commander *upstream.Commander
	commands  *command.Service
	gateway   *proxy.Gateway
	api       *api.API
	fleet     *fleet.Fleet
	takeover  *fleet.Takeover
	directory *directory.Directory
	router    *locate.Router
	listeners *application.Server
	webhook   *webhook.Webhook
	registry  *registry.Registry
	devices   entrance
	identity  *identityAlarm
	invites   *autotls.Service
	brokers   brokerList
	backups   *duty.Backups
	expiry    *duty.Expiry
	moves     *moves.Moves
	fence     *ledger.Fence
	ledger    *ledger.Ledger
	retained  *retained.Store
	files     *filewatch.Watcher
	look      time.Duration // between two looks at the files

	applications applications.Overview
	transit      transit.Transit
	resumed      chan struct{} // signalled after a failed upgrade
	upgrader     upgrader

	duties context.CancelFunc // ends the leader duties; nil before Open
	wg     sync.WaitGroup     // of the duties
	once   sync.Once
	closed error

	serving     atomic.Bool   // the listeners for devices are open
	quorumLimit time.Duration // Options.QuorumWait

	draining atomic.Bool   // devices had better go elsewhere: Drain was called, or Close has begun
	stopping atomic.Bool   // Close has let go of the devices
	replaced atomic.Bool   // a successor has taken over for good
	drained  chan struct{} // closed by Drain
	ask      sync.Once     // of closing it
}

// New allocates a gateway. It makes the data directory and reads the files that the configuration names, and opens nothing.
func New(c Config, o Options) (*Node, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	n := &Node{config: c, log: o.Logger, tables: fsm.New(), drained: make(chan struct{})}
	n.prepareUpgrades(&o)
	n.fleet, n.takeover = fleet.New(n.tables, n.Drain), fleet.NewTakeover(n.tables)
	calls := n.fleet.Calls()
	maps.Copy(calls, n.takeover.Calls())
	maps.Copy(calls, fleet.ServeUpgrades(n))
	maps.Copy(calls, fleet.ServeClaims(n.answerClaim))
	n.directory = directory.New()
	n.fleet.UseDirectory(n.directory)
	for name, call := range n.directory.Calls() {
		calls[name] = call
	}
	strays := locate.NewStrays(n.tables)
	calls[locate.CallName] = strays.Answer
	maps.Copy(calls, n.applications.Calls())
	keeper := command.NewKeeper()
	calls[command.KeeperCall] = keeper.Answer
	n.fence = ledger.NewFence(n.tables)
	calls[ledger.CallName] = n.fence.Answer
	calls[transit.LeaseCall] = n.transit.Answer
	var err error
	if n.identity, err = newIdentityAlarm(o.Registerer); err != nil {
		return nil, fmt.Errorf("register metrics: %w", err)
	}
	part := func(name string) *slog.Logger { return o.Logger.With("part", name) }
	if err := n.brokers.load(c.DataDir, o.Brokers); err != nil {
		return nil, err
	}
	calls[callStaying] = n.answerStaying
	n.quorumLimit = o.QuorumWait
	n.peer, err = peer.NewResumable(peer.Options{
		Config: c.Peer, DataDir: c.DataDir, Name: c.Name, Zone: c.Zone, Release: o.Release, APIAddress: c.advertisedAPI(),
		Tables: n.tables, Seed: fsm.Settings{Identity: c.Bootstrap.Identity, Unknown: *c.Bootstrap.policy()},
		Streams: map[string]peer.StreamHandler{directory.StreamName: n.directory.ServeStream},
		Calls:   calls, Listen: o.Listen, Logger: part("peer"), Registerer: o.Registerer,
		FindEarlierCluster: c.findEarlierCluster,
	})
	if err != nil {
		return nil, err
	}
	n.peer.SetAlarm(peer.AlarmMissingValue, several(c.MissingValues())) // also logs it
	n.invites = autotls.NewService(c.newTLSSetup(), n.tables, n.peer, part("invites"))
	maps.Copy(calls, n.invites.Calls()) // the peer shares this map
	n.fleet.TellAlarms(func() []peer.Alarm { return n.peer.Status().Alarms })
	n.fleet.TellCertificates(n.certificates)
	if n.expiry, err = duty.NewExpiry(n.tables, n.peer, part("expiry"), o.Registerer); err != nil {
		return nil, err
	}
	if n.backups, err = duty.NewBackups(duty.BackupOptions{
		Config: c.Backup, ClusterID: n.peer.ClusterID, Save: snapshots{n.peer}.Save, SetAlarm: n.peer.SetBackupAlarm, Logger: part("backup"),
	}, o.Registerer); err != nil {
		return nil, fmt.Errorf("register metrics: %w", err)
	}
	guard, err := driver.NewGuard(c.Upstream)
	if err != nil {
		return nil, err
	}
	metrics := upstream.NewMetrics(o.Registerer)
	n.manager = upstream.NewManager(upstream.Options{
		Tables: n.tables, Proposer: n.peer, Guard: guard, Logger: part("discovery"), Metrics: metrics, Now: time.Now,
	})
	n.commander = upstream.NewCommander(upstream.CommanderOptions{
		Tables: n.tables, Guard: guard, Gateway: n.peer.ID, Logger: part("commands"), Metrics: metrics, Now: time.Now,
	})
	if n.webhook, err = webhook.New(webhook.Options{
		Config: c.Webhook, Name: c.Name, Gateway: func() string { return string(n.peer.ID()) }, Logger: part("webhook"), Registerer: o.Registerer,
		Alarm:       func(text string) { n.peer.SetAlarm(peer.AlarmWebhook, text) },
		DataDir:     c.DataDir,
		Pass:        func(ctx context.Context, list []byte) error { return n.fleet.PassDepartures(ctx, n.peer.ID(), list) },
		SayFarewell: func(ctx context.Context) { n.fleet.SayFarewell(ctx, n.peer.ID()) },
		Fleet:       neighbours{n.tables, n.peer.Status, n.fleet, n.transit.Excuses}, Recheck: n.takeover.Repeat,
	}); err != nil {
		return nil, err
	}
	n.fleet.TakeDepartures(n.webhook.TakeOver)
	n.fleet.TakeFarewells(func(id fsm.GatewayID) { n.webhook.Farewell(string(id)) })
	if n.registry, err = registry.New(registry.Options{
		Config: c.Registry, Tables: n.tables, Name: c.Name, Dial: guard.DialContext, Registerer: o.Registerer,
		Alarm: func(text string) { n.peer.SetAlarm(peer.AlarmRegistry, text) },
	}); err != nil {
		return nil, err
	}
	n.buildLedger(o)
	n.gateway, err = proxy.New(c.Config, proxy.Options{
		Tables: n.tables, Proposer: n.peer, MayPlace: n.peer.MayPlace, CaughtUp: n.peer.CaughtUp, Logger: part("proxy"), Registerer: o.Registerer,
		Notes: func(batch []connlog.Entry, lost int) {
			n.fleet.NoteConnections(batch, lost)
			n.webhook.NoteConnections(batch, lost)
		},
		Detached:       n.peer.Detached,
		Registry:       n.registry,
		Ledger:         n.ledger,
		SpareProcessor: o.Alone,
		Elsewhere:      n.webhook.Elsewhere(),
		Listen:         o.Listen,
		Everywhere:     func(ctx context.Context) { _, _ = n.peer.WaitAll(ctx, n.tables.Index()) }, // a gateway that lags is not waited for again
	})
	if err != nil {
		return nil, err
	}
	n.connectRouter(strays)
	if n.listeners, err = n.newApplicationServer(o); err != nil {
		return nil, err
	}
	n.fleet.TellMonitor(n.gateway.Monitor())
	n.fleet.TellPulses(n.gateway.Pulses)
	n.fleet.UseMeter(traffic.NewMeter(traffic.ReadTable(n.gateway.SessionTable())))
	n.serveDevicesWith(n.gateway)
	n.webhook.Connect(n.gateway)
	n.takeover.Connect(n.peer, n.peer.ID, n.gateway)
	n.moves = moves.New(moves.Options{
		Tables: n.tables, Proposer: n.peer, Fleet: n.fleet, Barrier: n.peer.Barrier, Alarm: func(text string) { n.peer.SetAlarm(peer.AlarmMove, text) }, Logger: part("moves"),
		Probe: n.gateway.ProbeNode,
	})
	n.connectOverview()
	n.connectTransit(keeper)
	n.commands = command.New(command.Options{
		Tables: n.tables, Channels: n.commander, Keeper: keeper, Network: n.peer, Locate: n.fleet.LocateMany,
		Explain: n.gateway.Explain, Fence: n.fence, Upgrading: n.isAnyGatewayUpgrading,
	})
	n.api, err = api.New(api.Options{
		Applications: &n.applications,
		Config:       c.API, Tables: n.tables, Proposer: n.peer, Gateways: gateways{n.tables, n.peer.Status, n.ready, n.fleet.NodeFailures, o.Release, n.gateway.Sessions, n.gateway.Engine}, Router: router{n.gateway, n.tables},
		Commander: n.commands, Sessions: n.fleet, Drainer: n.fleet, Freshness: n.peer, NodeFailures: n.fleet, Alarms: n.fleet, Certificates: n.fleet, Connections: n.fleet, Events: n.fleet, Series: n.fleet, Snapshots: snapshots{n.peer}, Remover: n.peer, CheckIdentity: checkIdentity, Ready: n.ready,
		Logger: part("api"), Audit: o.Logger.With("part", "audit"), Registerer: o.Registerer, Gatherer: o.Gatherer,
		Listen:         n.upgrader.apiGate.Wrap(o.Listen),
		Adopter:        n.newAdopter(),
		ClusterChecker: checker{upstream.NewChecker(guard)}, StoredSessions: storedSessions{commander: n.commander, tables: n.tables, fleet: n.fleet}, Rules: rules{n.tables}, Moves: n.moves,
		Inviter: n.invites, Upgrader: fleet.Upgrader{Asker: n.peer},
		DataDir: c.DataDir, FleetHealth: n.fleet, Activity: n.fleet, RuleEffects: rules{n.tables},
	})
	if err != nil {
		return nil, err
	}
	n.files, n.look = filewatch.New(o.Logger, n.api.Files, n.gateway.Files, n.webhook.Files, n.registry.Files, guard.CAs.Files(n.tables)), filewatch.Interval
	return n, nil
}

// Open starts the gateway. It returns when every port is bound, which may be long before there is a leader: the listeners for devices open once
// the tables have what was on disk. When it fails, Close must still be called.
// In a successor, Open returns when it has taken over.
func (n *Node) Open(ctx context.Context) error {
	if old := n.upgrader.Process.Predecessor; old != nil {
		return (&incoming{n: n, old: old}).takeOver(ctx)
	}
	if err := n.peer.Open(ctx); err != nil {
		return fmt.Errorf("open peer: %w", err)
	}
	if err := n.api.Open(ctx); err != nil {
		return err
	}
	n.commander.Open()
	if err := n.peer.Recall(ctx); err != nil { // or devices would be routed by older tables than before the restart
		return err
	}
	duties, err := n.openListeners(ctx)
	if err == nil {
		n.startFileWriters(duties)
	}
	return err
}

// startFileWriters starts the tasks that change files in the data directory. A successor does so only after the commit.
// Migrations of stored data belong here too.
func (n *Node) startFileWriters(duties context.Context) {
	n.wg.Go(func() { n.applyBrokers(duties) })
	n.wg.Go(func() { n.invites.KeepRenewed(duties) })
	n.wg.Go(func() { n.invites.KeepHistory(duties) })
}

// openListeners begins to serve devices and applications, and starts the background tasks. It returns their context.
func (n *Node) openListeners(ctx context.Context) (context.Context, error) {
	duties, cancel := context.WithCancel(context.Background())
	n.duties = cancel
	n.startDirectory(duties)
	n.startApplicationDuties(duties)
	if err := n.gateway.Open(ctx); err != nil {
		return nil, err
	}
	if err := n.openApplicationListeners(ctx); err != nil {
		return nil, err
	}
	n.serving.Store(true)
	n.wg.Go(func() { n.fleet.RememberSeries(duties, newFigures(n.gateway.Figures, n.tables.Index).sample) })
	n.wg.Go(func() { n.followRestores(duties) })
	n.wg.Go(func() { n.watchIdentity(duties) })
	n.wg.Go(func() { followLoads(duties, n.tables, n.fleet.ClusterSessions, n.gateway.SetClusterLoads) })
	n.wg.Go(func() { n.fleet.RunEvents(duties) })
	n.wg.Go(func() { n.registry.Run(duties) })
	n.wg.Go(func() { n.files.Run(duties, n.look, func() { n.judgeFiles(time.Now()) }) })
	n.wg.Go(func() { n.closeWhileDetached(duties) })
	n.wg.Go(func() { n.watchPorts(duties) })
	if n.config.Backup.Dir != "" {
		n.wg.Go(func() { n.peer.RunWhileLeader(duties, n.backups.Lead) })
	}
	n.wg.Go(func() { n.expiry.WatchDays(duties) })
	n.wg.Go(func() { n.peer.RunWhileLeader(duties, n.expiry.Lead) })
	n.wg.Go(func() { n.gateway.Monitor().Run(duties) })
	judge := &outage.Judge{
		Tables: n.tables, Propose: n.peer.Propose, AskSelf: n.gateway.Monitor().Answer, AskAll: n.fleet.GatherEvidence,
		SetAlarm: n.peer.SetAlarm, Logger: n.log.With("part", "outage"), Upgrading: n.isAnyGatewayUpgrading,
	}
	n.wg.Go(func() { n.peer.RunWhileLeader(duties, judge.Lead) })
	standby := &duty.Standby{
		Tables: n.tables, Proposer: n.peer, Pulses: n.fleet.Pulses, Logger: n.log.With("part", "standby"),
		SetAlarm: func(text string) { n.peer.SetAlarm(peer.AlarmStandby, text) },
	}
	n.wg.Go(func() { n.peer.RunWhileLeader(duties, standby.Lead) })
	n.wg.Go(func() { n.peer.RunWhileLeader(duties, n.moves.Lead) })
	n.wg.Go(func() {
		n.peer.RunWhileLeader(duties, func(ctx context.Context) {
			if err := n.manager.Run(ctx); err != nil {
				n.log.Error("discovery ended", "error", err)
			}
		})
	})
	return duties, nil
}

// Reload reads again what can change while the gateway runs: the API's tokens and certificates, the certificates of listeners and for brokers, the
// certificates and gossip keys among the gateways, and the files of the webhook and the registry.
func (n *Node) Reload() error {
	return errors.Join(n.api.Reload(), n.gateway.Reload(), n.peer.Reload(), n.webhook.Reload(), n.registry.Reload())
}
