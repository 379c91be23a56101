package node

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/command"
	"github.com/turnout-mqtt/turnout/node/directory"
	"github.com/turnout-mqtt/turnout/node/filewatch"
	"github.com/turnout-mqtt/turnout/node/fleet"
	"github.com/turnout-mqtt/turnout/node/internal/autotls"
	"github.com/turnout-mqtt/turnout/node/internal/channel"
	"github.com/turnout-mqtt/turnout/node/internal/duty"
	"github.com/turnout-mqtt/turnout/node/internal/legacy"
	"github.com/turnout-mqtt/turnout/node/internal/offenders"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/internal/tracing"
	"github.com/turnout-mqtt/turnout/node/moves"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/node/registry"
	"github.com/turnout-mqtt/turnout/node/traffic"
	"github.com/turnout-mqtt/turnout/node/upstream"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/node/webhook"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

// New allocates a gateway. It makes the data directory and reads the files that the configuration names, and opens nothing.
func New(c Config, o Options) (*Node, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	n := &Node{
		config: c, log: o.Logger, tables: fsm.New(), directory: directory.New(), quorumLimit: o.QuorumWait,
		drained: make(chan struct{}), look: filewatch.Interval,
	}
	n.prepareUpgrades(&o)
	if err := n.brokers.load(c.DataDir, o.Brokers, o.BrokerSettings); err != nil {
		return nil, err
	}
	if err := n.brokers.shares.load(c.DataDir, c.Share); err != nil {
		return nil, err
	}
	// Each step uses the parts of the steps before it, and adds the calls that its own parts answer to mux.
	mux := rpc.Mux{}
	for _, build := range []func(Options, rpc.Mux) error{
		n.buildMemory, n.buildPeer, n.buildDuties, n.buildUpstream, n.buildLedger, n.buildWebhook, n.buildTickets, n.buildProxy, n.buildFleet,
		n.buildBalancer, n.buildCommands, n.buildApplications, n.buildHistory, n.buildTransit, n.buildAPI,
	} {
		if err := build(o, mux); err != nil {
			return nil, err
		}
	}
	n.files = filewatch.New(o.Logger, n.api.Files, n.gateway.Files, n.webhook.Files, n.registry.Files, n.guard.CAs.Files(n.tables))
	return n, nil
}

func (n *Node) partLogger(name string) *slog.Logger { return n.log.With("part", name) }

// alarmSetter returns the function with which a part raises one alarm. An empty text ends the alarm.
func (n *Node) alarmSetter(name string) func(text string) {
	return func(text string) { n.peer.SetAlarm(name, text) }
}

// buildPeer makes the connection to the other gateways. It serves mux once it is open.
func (n *Node) buildPeer(o Options, mux rpc.Mux) (err error) {
	c := &n.config
	n.peer, err = peer.NewResumable(peer.Options{
		Config: c.Peer, DataDir: c.DataDir, Name: c.Name, Zone: c.Zone, Release: o.Release, APIAddress: c.advertisedAPI(),
		Tables: n.tables, Seed: fsm.Settings{Identity: c.Bootstrap.Identity, Unknown: *c.Bootstrap.policy()},
		Calls: mux, Streams: map[string]peer.StreamHandler{directory.StreamName: n.directory.ServeStream},
		Listen: o.Listen, Logger: n.partLogger("peer"), Registerer: o.Registerer, FindEarlierCluster: c.findEarlierCluster,
	})
	if err != nil {
		return err
	}
	n.peer.SetAlarm(peer.AlarmMissingValue, several(c.MissingValues())) // also logs it
	n.invites = autotls.NewService(c.newTLSSetup(), n.tables, n.peer, mux, n.partLogger("invites"))
	stayingCall.Serve(mux, n.answerStaying)
	for name, call := range n.directory.Calls() {
		mux[name] = call
	}
	return nil
}

// buildDuties makes the background tasks that have metrics.
func (n *Node) buildDuties(o Options, _ rpc.Mux) (err error) {
	if n.expiry, err = duty.NewExpiry(n.tables, n.peer, n.partLogger("expiry"), o.Registerer); err != nil {
		return err
	}
	n.backups, err = duty.NewBackups(duty.BackupOptions{
		Config: n.config.Backup, ClusterID: n.peer.ClusterID, Save: snapshots{peer: n.peer}.Save, SetAlarm: n.peer.SetBackupAlarm,
		Logger: n.partLogger("backup"),
	}, o.Registerer)
	if err == nil {
		n.identity, err = newIdentityAlarm(o.Registerer)
	}
	if err != nil {
		return fmt.Errorf("register metrics: %w", err)
	}
	return nil
}

// buildUpstream makes the parts that call brokers and the operator's registry.
func (n *Node) buildUpstream(o Options, _ rpc.Mux) (err error) {
	if n.guard, err = driver.NewGuard(n.config.Upstream); err != nil {
		return err
	}
	metrics := upstream.NewMetrics(o.Registerer)
	n.manager = upstream.NewManager(upstream.Options{
		Tables: n.tables, Proposer: n.peer, Guard: n.guard, Logger: n.partLogger("discovery"), Metrics: metrics, Now: time.Now,
	})
	n.commander = channel.New(channel.Options{
		Tables: n.tables, Guard: n.guard, Gateway: n.peer.ID, Logger: n.partLogger("commands"), Now: time.Now,
		Metrics: channel.NewMetrics(o.Registerer),
	})
	n.registry, err = registry.New(registry.Options{
		Config: n.config.Registry, Tables: n.tables, Name: n.config.Name, Dial: n.guard.DialContext, Registerer: o.Registerer,
		Alarm: n.alarmSetter(peer.AlarmRegistry),
	})
	return err
}

// buildWebhook makes the sender of online and offline events.
func (n *Node) buildWebhook(o Options, _ rpc.Mux) (err error) {
	n.webhook, err = webhook.New(webhook.Options{
		Config: n.config.Webhook, Name: n.config.Name, Gateway: func() string { return string(n.peer.ID()) },
		Logger: n.partLogger("webhook"), Registerer: o.Registerer, Alarm: n.alarmSetter(peer.AlarmWebhook), DataDir: n.config.DataDir,
	})
	return err
}

// buildProxy makes the listeners of devices.
func (n *Node) buildProxy(o Options, _ rpc.Mux) (err error) {
	n.gateway, err = proxy.New(n.config.Config, proxy.Options{
		Tables: n.tables, Proposer: n.peer, MayPlace: n.peer.MayPlace, CaughtUp: n.peer.CaughtUp, Detached: n.peer.Detached,
		Registry: n.registry, Ledger: n.ledger, SpareProcessor: o.Alone, TicketKeys: n.tickets.Keys, Memory: n.memory,
		Listen: o.Listen, Logger: n.partLogger("proxy"), Registerer: o.Registerer,
		Notes: func(batch []connlog.Entry, lost int) {
			n.fleet.Events().NoteConnections(batch, lost)
			n.legacy.NoteConnections(batch, lost)
		},
		Elsewhere:  func(begun []proxy.Begun) { n.legacy.NoteElsewhere(begun) },
		Everywhere: func(ctx context.Context) { _, _ = n.peer.WaitAll(ctx, n.tables.Index()) }, // a gateway that lags is not waited for again
	})
	n.devices = n.gateway
	return err
}

// buildFleet makes the parts that ask all gateways about their sessions.
func (n *Node) buildFleet(_ Options, mux rpc.Mux) error {
	n.fleet = fleet.Build(fleet.Options{
		Tables: n.tables, Asker: n.peer, Mux: mux, Entrance: n.gateway, Drain: n.Drain, Directory: n.directory,
		Alarms: func() []peer.Alarm { return n.peer.Status().Alarms }, Certificates: n.certificates,
		Pulses: n.gateway.Pulses, Monitor: n.gateway.Monitor(), Upgrading: n.transit.Excuses,
		Meter: traffic.NewMeter(traffic.ReadTable(n.gateway.SessionTable())),
	})
	n.locator = n.fleet.Locator()
	n.offenders = offenders.New(&rpc.Gateways{Tables: n.tables, Asker: n.peer}, n.gateway.Guards(), mux)
	n.assessor = n.newAssessor()
	n.moves = moves.New(moves.Options{
		Tables: n.tables, Proposer: n.peer, Fleet: n.fleet, Barrier: n.peer.Barrier, Probe: n.gateway.ProbeNode,
		Alarm: n.alarmSetter(peer.AlarmMove), Logger: n.partLogger("moves"), Assessor: n.assessor,
	})
	n.legacy = legacy.New(legacy.Options{
		Name: n.config.Name, OfflineAfter: n.config.Webhook.OfflineAfter, Tables: n.tables, Peer: n.peer, Mux: mux,
		Gateway: n.gateway, Follower: n.fleet, Queue: n.webhook, Transit: &n.transit, Logger: n.partLogger("webhook"),
	})
	return nil
}

// buildCommands makes the service that sends the admin API's commands to devices.
func (n *Node) buildCommands(_ Options, mux rpc.Mux) error {
	n.keeper = command.NewKeeper()
	mux[command.KeeperCall] = n.keeper.Answer
	n.commands = command.New(command.Options{
		Tables: n.tables, Channels: n.commander, Keeper: n.keeper, Network: n.peer, Locate: n.locator.FindMany,
		Explain: n.gateway.Explain, Fence: n.fence, Upgrading: n.isAnyGatewayUpgrading, NoteRetained: n.ledger.NoteRetained,
	})
	return nil
}

func (n *Node) buildAPI(o Options, mux rpc.Mux) (err error) {
	n.api, err = api.New(api.Options{
		Config: n.config.API, DataDir: n.config.DataDir, Listen: n.upgrader.apiGate.Wrap(o.Listen), Ready: n.ready,
		Memory: n.memory.Uploads.Open(nil),
		Logger: n.partLogger("api"), Audit: n.partLogger("audit"), Registerer: o.Registerer, Gatherer: o.Gatherer,

		Tables: n.tables, Proposer: n.peer, Freshness: n.peer, Remover: n.peer, Snapshots: snapshots{n.peer, n.assessor}, Inviter: n.invites,
		Gateways: gateways{n.tables, n.peer.Status, n.ready, n.fleet.NodeFailures, o.Release, n.gateway.Sessions, n.gateway.Engine},
		Router:   router{n.gateway, n.tables}, Rules: rules{n.tables}, RuleEffects: rules{n.tables}, CheckIdentity: checkIdentity,

		Sessions: n.fleet, Drainer: n.fleet, NodeFailures: n.fleet, Alarms: n.fleet, Certificates: n.fleet, Connections: n.fleet,
		FleetHealth: n.fleet, Activity: n.fleet, Events: n.fleet.Events(), Series: n.fleet.Charts(),
		Upgrader: fleet.Upgrader{Asker: n.peer}, Applications: &n.applications, Commander: n.commands, Moves: n.moves,

		Assessor: n.assessor, Adopter: n.newAdopter(), ClusterChecker: checker{upstream.NewChecker(n.guard), n.newTrial()},
		DiscoveryWait:  2 * time.Second,
		Tracer:         tracing.New(&rpc.Gateways{Tables: n.tables, Asker: n.peer}, n.gateway.Traces(), mux),
		AlarmHistory:   n.history,
		Offenders:      n.offenders,
		SharedTopics:   n.sharing,
		Rebalancer:     n.balancer,
		StoredSessions: storedSessions{commander: n.commander, tables: n.tables, locator: n.locator},
	})
	return err
}
