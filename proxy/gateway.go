package proxy

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/budget"
	"github.com/turnout-mqtt/turnout/proxy/carry"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
	"github.com/turnout-mqtt/turnout/proxy/dial"
	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/evict"
	"github.com/turnout-mqtt/turnout/proxy/health"
	"github.com/turnout-mqtt/turnout/proxy/internal/memory"
	"github.com/turnout-mqtt/turnout/proxy/internal/trace"
	"github.com/turnout-mqtt/turnout/proxy/listen"
	"github.com/turnout-mqtt/turnout/proxy/listenertls"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/route"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// Options are the parts that a Gateway works with. Tables and Proposer are required.
type Options struct {
	Tables   *fsm.Tables
	Proposer Proposer
	// MayPlace reports whether a device without a record is certainly new. That is so once the tables have caught up with the cluster since the
	// start, or when no gateway that knows more can be reached. Until then such a device is refused for the moment. nil: always.
	MayPlace func() bool
	// CaughtUp reports whether the tables have caught up with a leader since the start. Devices that are routed before are counted. nil: always.
	CaughtUp func() bool
	// Detached reports that the tables are not the cluster's, so that every device is refused. nil: never.
	Detached func() bool
	// Notes is told what happened to devices, in batches, and how many more entries were lost since the last call. It must neither wait nor keep
	// the batch. nil: nobody is told.
	Notes func(batch []connlog.Entry, lost int)
	// Elsewhere is told which devices have a newer session on another gateway. It must not wait. nil: nobody is told.
	Elsewhere func([]Begun)
	// Everywhere waits until the other gateways have applied what the tables contain, as far as these gateways can be reached, or until ctx ends. nil:
	// there are no others.
	Everywhere func(ctx context.Context)
	// Ledger records the sessions of clusters that carry them. nil: no session is carried.
	Ledger carry.Ledger
	// Registry is asked under the policy ask. nil: it never answers.
	Registry   Registry
	Logger     *slog.Logger          // nil: no logs
	Registerer prometheus.Registerer // nil: metrics are not registered
	Now        func() time.Time      // clock for cool-downs, retries and names; nil: time.Now
	Listen     listen.Func           // nil: bind new sockets
	// SpareProcessor lets the gateway change GOMAXPROCS; see event.Options.
	SpareProcessor bool
	// Memory bounds what connections hold before they become sessions. nil: no bound.
	Memory *memory.Budget
	// TicketKeys serve the listeners with tls.resume_for. nil: no TLS session is resumed.
	TicketKeys listenertls.TicketKeys
}

// Gateway is the data plane of one process.
type Gateway struct {
	listen      listen.Func
	cfg         Config
	log         *slog.Logger
	tables      *fsm.Tables
	mayPlace    func() bool
	caughtUp    func() bool
	detached    func() bool
	metrics     *Metrics
	views       *views
	newBrokers  newBrokers
	returning   returningBrokers
	health      *health.Tracker
	retries     *budget.Retries
	admission   *budget.Admission
	ticketKeys  listenertls.TicketKeys
	guards      DeviceGuards
	brokers     *dial.Brokers
	sessions    *session.Table
	carrier     *carry.Carrier
	ledger      carry.Ledger // may be nil
	traffic     *trafficCounters
	evictions   *evict.Scheduler
	monitor     *health.Monitor
	pulses      *health.ClusterProber
	steady      *health.Watcher
	bindings    *bindingWriter
	ruleBinds   *bindingWriter // bindings that follow from a routing rule
	seen        *seenWriter
	newDevices  *budget.NewDevices
	loads       *clusterLoads
	registry    Registry     // may be nil
	begun       chan []Begun // sessions that the other gateways have yet to be told of
	connections *connlog.Log // nil: there is none
	notes       noteQueue
	traces      trace.Hub
	elsewhere   func([]Begun) // may be nil
	events      *event.Group
	engine      atomic.Value // the event.Engine of events
	loops       []*loopState
	lingerTime  time.Duration // constant lingerTime, but for tests
	rules       *relay.Rules  // for sessions; nil: relay.DefaultRules
	portable    bool          // event loops without epoll, as on macOS; only tests set it
	spare       bool          // Options.SpareProcessor

	memory       *memory.Pool // for connections that are not sessions yet
	descriptors  int          // largest number of open sockets for devices and nodes
	pendingCount atomic.Int64 // connections that are not sessions yet
	leaving      atomic.Bool  // the listeners are closed and stay so

	ctx         context.Context // ends when Close begins
	cancel      context.CancelFunc
	writing     context.Context // ends when no session can begin any more, so that nothing is queued after it
	stopWriting context.CancelFunc
	pending     sync.WaitGroup // connections that are not sessions yet, and those that linger
	background  sync.WaitGroup // observer of views, writers, evictions
	ended       chan struct{}  // closed when Close is done

	mu        sync.Mutex // guards listeners and state, and events until Open has returned
	listeners []*listener
	state     int
}

// States of a Gateway.
const (
	stateNew = iota
	stateOpen
	stateClosed
)

// New checks the configuration and allocates. The error names a field of Config or a metric that is already registered.
func New(cfg Config, o Options) (*Gateway, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	if o.Tables == nil || o.Proposer == nil {
		return nil, errors.New("proxy: Options need Tables and a Proposer")
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.CaughtUp == nil {
		o.CaughtUp = func() bool { return true }
	}
	if o.Detached == nil {
		o.Detached = func() bool { return false }
	}
	if o.MayPlace == nil {
		o.MayPlace = func() bool { return true }
	}
	m, err := NewMetrics(o.Registerer)
	if err != nil {
		return nil, err
	}
	g := &Gateway{
		cfg: cfg, listen: o.Listen, log: o.Logger, tables: o.Tables, mayPlace: o.MayPlace, caughtUp: o.CaughtUp, metrics: m, health: health.NewTracker(o.Now),
		detached: o.Detached, ticketKeys: o.TicketKeys,
		bindings: newBindingWriter(o.Proposer, o.Logger, m.bindings), ruleBinds: newRuleBindingWriter(o.Proposer, o.Logger, m.bindings),
		lingerTime: lingerTime, retries: budget.NewRetries(o.Now), traffic: &trafficCounters{loops: runtime.GOMAXPROCS(0)},
		descriptors: descriptors(), begun: make(chan []Begun, begunQueued), elsewhere: o.Elsewhere, spare: o.SpareProcessor,
		notes: noteQueue{batches: make(chan []connlog.Entry, notesQueued), tell: o.Notes},
	}
	if cfg.ConnectionLogBytes > 0 {
		g.connections = connlog.New(cfg.ConnectionLogBytes)
	}
	g.memory = o.Memory.OrUnlimited().Connects
	sources, _ := cfg.sources() // validated
	g.brokers = dial.NewBrokers(sources, o.Now)
	g.carrier, g.ledger = carry.New(o.Tables, o.Ledger, g.brokers, o.Logger), o.Ledger
	if g.cfg.MaxSessions == 0 {
		g.cfg.MaxSessions = g.descriptors / 2
	}
	g.admission = budget.NewAdmission(uint32(g.cfg.MaxSessions), uint32(g.cfg.ConnectsPerSecond))
	g.newDevices = budget.LimitNewDevices(o.Tables.DevicesIn)
	g.loads, g.registry = &clusterLoads{full: g.newDevices.Full}, o.Registry
	g.sessions = session.NewTable(g.sessionEnded)
	g.guards = newGuards(g)
	g.traces.AttachSessions = g.attachSessions
	g.sessions.NoteLeft, g.sessions.KeepNode = g.noteLeft, g.keepNode
	g.seen = newSeenWriter(o.Tables, g.sessions, o.Proposer, o.Logger, m.seen)
	g.bindings.everywhere, g.ruleBinds.everywhere = o.Everywhere, o.Everywhere
	g.bindings.shareLog(o.Tables)
	g.ruleBinds.shareLog(o.Tables)
	g.newBrokers.servesApplications = slices.ContainsFunc(cfg.Listeners, func(l ListenerConfig) bool { return l.Role == RoleApplication })
	g.views = &views{tables: o.Tables, log: o.Logger, changed: g.viewChanged()}
	g.steady = health.NewWatcher(o.Tables, g.health, g.brokers.AcceptsDevices, func() { g.evictions.Wake() })
	g.monitor = newMonitor(g)
	g.pulses = health.NewClusterProber(o.Tables, g.probeForStandby)
	g.evictions = evict.New(evict.Options{
		Tables: o.Tables, Sessions: g.sessions, Nodes: g.steady, View: g.views.get,
		Bind: func(s *session.Session) { g.bindings.add(g.newRecord(s.Key, s.Tenant, s.Place)) },
	})
	g.ctx, g.cancel = context.WithCancel(context.Background())
	g.writing, g.stopWriting = context.WithCancel(context.Background())
	g.ended = make(chan struct{})
	return g, g.registerGauges(o.Registerer)
}

// Open binds the listeners and begins to serve. ctx only bounds the binding. After an error nothing is open, and Open may be called again.
func (g *Gateway) Open(ctx context.Context) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.state != stateNew {
		return errors.New("proxy: the gateway is already open or closed")
	}
	for i, cfg := range g.cfg.Listeners {
		l, err := newListener(cfg, i, g)
		if err != nil {
			g.listeners = nil
			return fmt.Errorf("open listener %q: %w", cfg.Name, err)
		}
		g.listeners = append(g.listeners, l)
	}
	events, err := event.New(event.Options{
		Loops: g.traffic.loops, Portable: g.portable, Handshakes: g.cfg.TLSHandshakes, UserTimeout: g.cfg.UserTimeout, Logger: g.log,
		NoRing: !g.cfg.IOUring, AIO: g.cfg.AIO, SpareProcessor: g.spare,
	})
	if err != nil {
		return fmt.Errorf("start event loops: %w", err)
	}
	g.events = events
	g.engine.Store(events.Engine())
	for _, loop := range events.Loops() {
		g.loops = append(g.loops, newLoopState(g, loop))
	}
	g.views.get()
	g.guards.limits.Refresh(ctx) // before sessions arrive from a previous process
	for _, l := range g.listeners {
		if err := l.listen(ctx, g); err != nil {
			for _, l := range g.listeners {
				l.close()
			}
			events.Close()
			g.listeners, g.loops, g.events = nil, nil, nil
			return fmt.Errorf("open listener %q: %w", l.cfg.Name, err)
		}
	}
	g.state = stateOpen
	g.background.Go(func() { g.views.observe(g.ctx) })
	g.background.Go(func() { g.bindings.run(g.writing) })
	g.background.Go(func() { g.ruleBinds.run(g.writing) })
	g.background.Go(func() { g.seen.run(g.writing) })
	g.background.Go(func() { g.seen.follow(g.ctx) })
	g.background.Go(func() { g.keepFingerprints(g.ctx) })
	g.background.Go(func() { g.guards.limits.Run(g.ctx) })
	g.background.Go(func() { g.guards.Offenders.LogEpisodes(g.ctx, g.log) })
	g.background.Go(func() { g.evictions.Run(g.ctx) })
	g.notes.writer.Go(g.keepConnectionLog)
	g.background.Go(func() { g.steady.Run(g.ctx) })
	g.background.Go(func() { g.pulses.Run(g.ctx) })
	return nil
}

// viewChanged returns the function that follows a change of the topology: it updates the budgets and forgets nodes and clusters that do not exist any
// more.
func (g *Gateway) viewChanged() func(*route.View) {
	known := map[fsm.ClusterName]fsm.ClusterID{}
	return func(v *route.View) {
		g.health.Retain(func(id fsm.NodeID) bool { return v.Topology.ClusterOfNode(id) != nil })
		there := func(id fsm.ClusterID) bool { return v.Topology.ClusterByID(id) != nil }
		g.retries.Forget(there)
		g.brokers.TLS.Retain(there)
		g.admission.Update(time.Now(), v.Topology)
		g.newDevices.Update(time.Now(), v.Topology)
		g.newBrokers.followTopology(time.Now(), v.Topology, g.caughtUp())
		g.returning.followTopology(v.Topology)
		for name, id := range known {
			if c := v.Topology.Cluster(name); c == nil || c.ID != id {
				g.metrics.attempts.DeletePartialMatch(prometheus.Labels{"cluster": string(name)})
				delete(known, name)
			}
		}
		for _, c := range v.Topology.Clusters {
			known[c.Name] = c.ID
		}
	}
}

// Engine tells how the event loops read and write. It is zero before Open.
func (g *Gateway) Engine() event.Engine {
	e, _ := g.engine.Load().(event.Engine)
	return e
}

// Addrs returns the addresses of the open listeners, by name.
func (g *Gateway) Addrs() map[string]net.Addr {
	g.mu.Lock()
	defer g.mu.Unlock()
	addrs := make(map[string]net.Addr, len(g.listeners))
	for _, l := range g.listeners {
		if l.ln != nil {
			addrs[l.cfg.Name] = l.ln.Addr()
		}
	}
	return addrs
}

// hasFreeDescriptors reports whether there are descriptors for one more device. Each device counts as two, because it needs a connection to a node.
func (g *Gateway) hasFreeDescriptors() bool {
	return 2*(g.sessions.Len()+g.admission.Reserved()+int(g.pendingCount.Load()))+g.carrier.Running() < g.descriptors
}
