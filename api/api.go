package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/danielgtaylor/huma/v2"
	"github.com/go-chi/chi/v5"
	"github.com/go-chi/chi/v5/middleware"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/listen"
)

// Options are what an API is made of. Tables, Proposer, Gateways, Router, Commander, Sessions, Drainer and Remover are needed, the rest may be left out.
type Options struct {
	Config    Config
	Tables    *fsm.Tables
	Proposer  Proposer
	Gateways  Gateways
	Router    Router
	Commander Commander
	Sessions  Sessions
	Drainer   Drainer
	Remover   Remover
	Freshness Freshness
	Snapshots Snapshots
	// DataDir holds device lists while they are imported. Empty means the temporary directory.
	DataDir string
	// Memory bounds what request bodies and device lists hold together. nil: no bound.
	Memory MemoryPool
	// NodeFailures may be nil: then no failures are shown.
	NodeFailures NodeFailures
	// Connections may be nil: then nothing is remembered of devices.
	Connections ConnectionLog
	// Events may be nil: then streams of events are empty.
	Events Events
	// Tracer may be nil: then traces are empty.
	Tracer Tracer
	// Series may be nil: then there is no history of key figures.
	Series Series
	// Activity may be nil: then there is no ranking of sessions and no presence of devices.
	Activity SessionActivity
	// Offenders may be nil: then there is no list of devices above their limits.
	Offenders OffenderLister
	// Alarms may be nil: then no alarms are listed.
	Alarms Alarms
	// AlarmHistory may be nil: then questions about past problems fail.
	AlarmHistory AlarmHistory
	// FleetHealth may be nil: then there is no verdict.
	FleetHealth FleetHealth
	// RuleEffects may be nil: then the devices of a rule are not counted.
	RuleEffects RuleEffects
	// Certificates may be nil: then none are listed.
	Certificates Certificates
	// Applications may be nil: then none are listed.
	Applications Applications
	// SharedTopics may be nil: then the state of each shared topic is unknown.
	SharedTopics SharedTopics
	// Assessor may be nil: then changes have no findings, and those that have no other dry run refuse one.
	Assessor Assessor
	// ClusterChecker may be nil: then a check finds nothing that the tables do not refuse.
	ClusterChecker ClusterChecker
	// DiscoveryWait is how long a request that adds a cluster, or changes a static one, waits for its nodes. 0: not at all.
	DiscoveryWait time.Duration
	// Adopter may be nil: then no cluster can be adopted.
	Adopter Adopter
	// Inviter may be nil: then there are no invites. If it is an InviteManager, they can be listed and revoked.
	Inviter Inviter
	// Upgrader may be nil: then no gateway can be upgraded.
	Upgrader Upgrader
	// Rules may be nil: then no rule is found to be hidden, and a dry run counts no devices.
	Rules Rules
	// Moves may be nil: then there are none, and none can be started.
	Moves Moves
	// Rebalancer may be nil: then the gateways cannot be rebalanced.
	Rebalancer Rebalancer
	// StoredSessions may be nil: then none can be deleted.
	StoredSessions StoredSessions
	// CheckIdentity tells whether an identity template can be used; nil takes what the tables take. Its error's text is not passed on.
	CheckIdentity func(template string) error
	// Ready returns why the gateway is not ready, nothing when it is.
	Ready      func() []string
	Logger     *slog.Logger
	Audit      *slog.Logger          // of audit lines; nil means Logger
	Registerer prometheus.Registerer // for the API's own series
	Gatherer   prometheus.Gatherer   // behind /metrics; nil serves an empty one
	Listen     listen.Func           // nil: bind new sockets
}

// API is the admin API of one gateway.
type API struct {
	opts    Options // with the defaults filled in
	tables  *fsm.Tables
	log     *slog.Logger
	metrics *Metrics
	now     func() time.Time

	mux             *chi.Mux
	huma            huma.API
	document        []byte                  // of /openapi.json
	readingTokens   sync.Mutex              // one reading of the tokens file at a time, so that the last one counts
	tokens          atomic.Pointer[[]token] // nil when none are configured
	signOn          atomic.Pointer[signOn]  // nil without single sign-on
	certificate     *certificate            // nil without TLS
	hostMustBeLocal bool
	slots           chan struct{} // one for each request that may be served at once
	commandSlots    chan struct{} // the same for single commands
	sortedLists     chan struct{} // one for each sorted list of devices that is being made
	commandBatches  chan struct{} // one for each batch of commands
	eventStreams    chan struct{} // one for each stream of events
	traces          runningTraces
	life            context.Context
	endStreams      context.CancelFunc // ends life, and so the streams of events
	lists           chan struct{}      // one for each CSV list that may be kept at once
	spooled         atomic.Int64       // bytes of lists in temporary files
	bodies          bodyBudget
	largeBodies     bodyBudget    // of the operations whose limit is above maxBodies
	batches         chan struct{} // one for each import or removal that may be read at once; its batch takes a few times maxBatchBytes
	failures        *rate.Limiter // log lines about requests without a valid token

	mu     sync.Mutex // guards server
	server *server    // nil before Open
}

// maxRequests bounds the requests that are served at once, probes excepted.
const maxRequests = 256

// maxBatches bounds the imports and removals of many devices that are read at once.
const maxBatches = 32

// New checks the configuration, reads tokens and certificate and builds the routes. It does not listen.
func New(o Options) (*API, error) {
	if err := o.Config.Validate(); err != nil {
		return nil, err
	}
	if o.Tables == nil || o.Proposer == nil || o.Gateways == nil || o.Router == nil || o.Commander == nil || o.Sessions == nil || o.Drainer == nil || o.Remover == nil {
		return nil, errors.New("api: tables, proposer, gateways, router, commander, sessions, drainer and remover are needed")
	}
	if o.Freshness == nil || o.Snapshots == nil {
		return nil, errors.New("api: freshness and snapshots are needed")
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	o.Audit = cmp.Or(o.Audit, o.Logger)
	if o.Gatherer == nil {
		o.Gatherer = prometheus.NewRegistry()
	}
	if o.Ready == nil {
		o.Ready = func() []string { return nil }
	}
	if o.CheckIdentity == nil {
		o.CheckIdentity = func(string) error { return nil }
	}
	a := &API{
		opts: o, tables: o.Tables, log: o.Logger, metrics: NewMetrics(o.Registerer), now: time.Now, mux: chi.NewMux(),
		hostMustBeLocal: o.Config.TokensFile == "" && !o.Config.Insecure,
		slots:           make(chan struct{}, maxRequests),
		commandSlots:    make(chan struct{}, maxCommands),
		commandBatches:  make(chan struct{}, maxCommandBatches),
		eventStreams:    make(chan struct{}, maxEventStreams),
		lists:           make(chan struct{}, maxLists),
		batches:         make(chan struct{}, maxBatches),
		failures:        rate.NewLimiter(rate.Every(time.Second), 10),
	}
	a.life, a.endStreams = context.WithCancel(context.Background())
	if o.Config.TLS.enabled() {
		var err error
		if a.certificate, err = newCertificate(o.Config.TLS); err != nil {
			return nil, err
		}
	}
	if o.Registerer != nil {
		o.Registerer.MustRegister(newCertificateEnds(a.certificate))
	}
	if err := errors.Join(a.reloadTokens(), a.reloadSignOn()); err != nil {
		return nil, err
	}
	return a, a.routes()
}

func (a *API) routes() error {
	a.mux.Use(a.observe, a.recoverPanics, a.guard, middleware.GetHead)
	a.mux.NotFound(notFound)
	a.mux.MethodNotAllowed(a.notAllowed)
	a.huma = newHuma(a)
	a.registerConsole()
	a.registerHealth()
	a.registerToken()
	a.registerSignOn()
	a.registerClusters()
	a.registerClusterCheck()
	a.registerAdopt()
	a.registerNodes()
	a.registerRules()
	a.registerMoves()
	a.registerBalance()
	a.registerNodeFailures()
	a.registerAlarms()
	a.registerAlarmHistory()
	a.registerFleetHealth()
	a.registerCertificates()
	a.registerInvites()
	a.registerApplications()
	a.registerSharedTopics()
	a.registerDevices()
	a.registerBulk()
	a.registerCommands()
	a.registerSessions()
	a.registerActivity()
	a.registerStoredSessions()
	a.registerConnections()
	a.registerEvents()
	a.registerTrace()
	a.registerSeries()
	a.registerSettings()
	a.registerChanges()
	a.registerGateways()
	a.registerUpgrades()
	a.registerSnapshot()
	var err error
	if a.document, err = a.openAPI(); err != nil {
		return fmt.Errorf("encode openapi: %w", err)
	}
	return nil
}

// Handler serves the API without a listener.
func (a *API) Handler() http.Handler { return a.mux }
