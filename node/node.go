package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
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
	"github.com/turnout-mqtt/turnout/node/internal/assess"
	"github.com/turnout-mqtt/turnout/node/internal/autotls"
	"github.com/turnout-mqtt/turnout/node/internal/channel"
	"github.com/turnout-mqtt/turnout/node/internal/duty"
	"github.com/turnout-mqtt/turnout/node/internal/history"
	"github.com/turnout-mqtt/turnout/node/internal/legacy"
	"github.com/turnout-mqtt/turnout/node/internal/locator"
	"github.com/turnout-mqtt/turnout/node/internal/offenders"
	"github.com/turnout-mqtt/turnout/node/internal/rebalance"
	"github.com/turnout-mqtt/turnout/node/internal/sharing"
	"github.com/turnout-mqtt/turnout/node/internal/tickets"
	"github.com/turnout-mqtt/turnout/node/ledger"
	"github.com/turnout-mqtt/turnout/node/locate"
	"github.com/turnout-mqtt/turnout/node/moves"
	"github.com/turnout-mqtt/turnout/node/outage"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/node/registry"
	"github.com/turnout-mqtt/turnout/node/retained"
	"github.com/turnout-mqtt/turnout/node/transit"
	"github.com/turnout-mqtt/turnout/node/upgrade"
	"github.com/turnout-mqtt/turnout/node/upstream"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/node/webhook"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/application"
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

	BrokerSettings BrokerSettings // for the cluster of Brokers
}

// entrance holds the sessions of devices. *proxy.Gateway is one; tests use others.
type entrance interface {
	// Drain stops accepting and closes all sessions at that rate. It returns when none is left or ctx ends. reference tells devices which servers to use.
	Drain(ctx context.Context, perSecond int, reference string) error
}

// Node is one gateway.
type Node struct {
	config    Config
	log       *slog.Logger
	tables    *fsm.Tables
	memory    *proxy.MemoryBudget
	peer      *peer.Resumable
	manager   *upstream.Manager
	commander *channel.Commander
	commands  *command.Service
	keeper    *command.Keeper
	guard     *driver.Guard
	gateway   *proxy.Gateway
	api       *api.API
	fleet     *fleet.Fleet
	history   *history.Recorder
	locator   *locator.Locator
	legacy    *legacy.Protocol
	directory *directory.Directory
	router    *locate.Router
	listeners *application.Server
	sharing   *sharing.Carrier
	tickets   *tickets.Exchange
	webhook   *webhook.Webhook
	registry  *registry.Registry
	devices   entrance
	identity  *identityAlarm
	invites   *autotls.Service
	brokers   brokerList
	backups   *duty.Backups
	expiry    *duty.Expiry
	offenders *offenders.Service
	moves     *moves.Moves
	balancer  *rebalance.Balancer
	assessor  *assess.Assessor
	fence     *ledger.Fence
	ledger    *ledger.Ledger
	retained  *retained.Store
	files     *filewatch.Watcher
	look      time.Duration // between two looks at the files

	applications applications.Overview
	transit      transit.Transit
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
	n.wg.Go(func() { n.history.KeepSaved(duties) })
}

// openListeners begins to serve devices and applications, and starts the background tasks. It returns their context.
func (n *Node) openListeners(ctx context.Context) (context.Context, error) {
	duties, cancel := context.WithCancel(context.Background())
	n.duties = cancel
	n.startStandbys(duties)
	n.wg.Go(func() { n.tickets.Run(duties) })
	n.startDirectory(duties)
	n.startApplicationDuties(duties)
	if err := n.gateway.Open(ctx); err != nil {
		return nil, err
	}
	if err := n.openApplicationListeners(ctx); err != nil {
		return nil, err
	}
	n.serving.Store(true)
	n.wg.Go(func() { n.fleet.Charts().History.Run(duties, newFigures(n.gateway.Figures, n.tables.Index).sample) })
	n.wg.Go(func() { n.followRestores(duties) })
	n.wg.Go(func() { n.repairPlaces(duties) })
	n.wg.Go(func() { n.watchStalls(duties) })
	n.wg.Go(func() { n.watchIdentity(duties) })
	n.wg.Go(func() { followLoads(duties, n.tables, n.fleet.ClusterSessions, n.gateway.SetClusterLoads) })
	n.wg.Go(func() { n.fleet.Events().Run(duties) })
	n.wg.Go(func() { n.registry.Run(duties) })
	n.wg.Go(func() { n.files.Run(duties, n.look, func() { n.judgeFiles(time.Now()) }) })
	n.wg.Go(func() { n.closeWhileDetached(duties) })
	n.wg.Go(func() { n.watchPorts(duties) })
	n.wg.Go(func() { n.watchMemory(duties) })
	n.wg.Go(func() { n.history.Run(duties) })
	if n.config.Backup.Dir != "" {
		n.wg.Go(func() { n.peer.RunWhileLeader(duties, n.backups.Lead) })
	}
	n.wg.Go(func() { n.expiry.WatchDays(duties) })
	n.wg.Go(func() { n.peer.RunWhileLeader(duties, n.expiry.Lead) })
	blocks := &duty.Blocks{Tables: n.tables, Proposer: n.peer, Logger: n.partLogger("blocks")}
	n.wg.Go(func() { n.peer.RunWhileLeader(duties, blocks.Lead) })
	n.wg.Go(func() { n.offenders.WatchFights(duties, n.peer.ID(), n.alarmSetter(peer.AlarmClientIDConflict)) })
	n.wg.Go(func() { n.gateway.Monitor().Run(duties) })
	judge := &outage.Judge{
		Tables: n.tables, Propose: n.peer.Propose, AskSelf: n.gateway.Monitor().Answer, AskAll: n.fleet.GatherEvidence,
		SetAlarm: n.peer.SetAlarm, Logger: n.partLogger("outage"), Upgrading: n.isAnyGatewayUpgrading,
	}
	n.wg.Go(func() { n.peer.RunWhileLeader(duties, judge.Lead) })
	sets := &duty.Sets{Tables: n.tables, SetAlarm: n.alarmSetter(peer.AlarmSubscriptionSets)}
	n.wg.Go(func() { n.peer.RunWhileLeader(duties, sets.Lead) })
	n.wg.Go(func() { n.peer.RunWhileLeader(duties, n.moves.Lead) })
	n.wg.Go(func() { n.peer.RunWhileLeader(duties, n.balancer.Lead) })
	capacity := &duty.Capacity{Tables: n.tables, CountSessions: n.fleet.ClusterSessions, SetAlarm: n.alarmSetter(peer.AlarmCapacity)}
	n.wg.Go(func() { n.peer.RunWhileLeader(duties, capacity.Lead) })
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
