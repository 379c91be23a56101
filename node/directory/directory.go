package directory

import (
	"cmp"
	"context"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// StreamName is the name under which [Directory.ServeStream] is reached.
const StreamName = "directory"

// Network reaches the gateways of the roster. *peer.Peer is one.
type Network interface {
	Ask(ctx context.Context, id fsm.GatewayID, call string, request []byte) ([]byte, error)
	OpenStream(ctx context.Context, id fsm.GatewayID, name string) (net.Conn, error)
	// Alive reports whether gossip shows the gateway as running.
	Alive(fsm.GatewayID) bool
}

// Options are what a Directory is made of.
type Options struct {
	Self     fsm.GatewayID
	Name     string // of this gateway
	Tables   *fsm.Tables
	Sessions *session.Table
	Network  Network
	Takeover bool // sessions here end older ones elsewhere, and yield to newer ones
	Logger   *slog.Logger
	// Activated is called once, when the directory starts to work. It may be nil.
	Activated func()
	// Excuses reports whether a gateway, which may be this one, is handing over to a new process or has just done so.
	Excuses func(fsm.GatewayID) bool

	Reporter     Reporter // nil: presence is not reported, and the following fields are not used
	OfflineAfter time.Duration
	DataDir      string
	Receiver     string // where the Reporter delivers; only compared with that of a predecessor
	// AdoptInactive takes the departures of an upgrade while the directory does not work.
	AdoptInactive func([]Departure)
}

// Directory is this gateway's part of the session directory.
type Directory struct {
	options   Options
	members   *members
	partition *partition
	publisher *publisher
	active    atomic.Bool
	crashed   bool            // the last process did not stop in order
	life      context.Context // of accepted streams
	end       context.CancelFunc

	opened    time.Time
	inherited identity                 // zero unless this process is a successor
	arrivals  atomic.Pointer[arrivals] // nil unless an old process needs them
}

// New returns a Directory that answers other gateways, and knows nothing before [Directory.Open].
func New() *Directory {
	d := &Directory{}
	o := &d.options
	d.life, d.end = context.WithCancel(context.Background())
	d.members = &members{Options: o}
	d.partition = newPartition(o, func(list []Departure) { d.Adopt(list) })
	d.publisher = &publisher{
		Options: o, epoch: rand.Uint64() | 1, members: d.members, partition: d.partition,
		inbox:   inbox{wake: make(chan struct{}, 1)},
		streams: &streams{Options: o, view: newView(), to: map[fsm.GatewayID]*stream{}}, groups: map[groupKey]*group{},
	}
	return d
}

// Open sets the options, and starts to watch sessions if the feature level allows it. Call it before devices connect.
// Run and Leave must follow.
func (d *Directory) Open(o Options) {
	d.options, d.opened = o, time.Now()
	if o.Reporter != nil {
		d.publisher.presence = &presence{
			Options: &d.options, streams: d.publisher.streams, started: cmp.Or(d.inherited.Started, d.opened),
			quiet:      map[*session.Session]struct{}{},
			announced:  map[session.Moment]bool{},
			departures: departures{byDevice: map[uint64][]*departure{}},
		}
	}
	d.activateIfAllowed()
}

// ServeStream takes in the sessions of another gateway until the stream or Run ends. It closes conn.
func (d *Directory) ServeStream(from fsm.GatewayID, conn net.Conn) {
	d.partition.serveHolder(d.life, from, conn)
}

// Active reports whether the directory works. It does not while the fleet may contain a release without it.
func (d *Directory) Active() bool { return d.active.Load() }

func (d *Directory) activateIfAllowed() {
	if d.options.Tables.Topology().Features < fsm.FeaturesFourth || d.publisher.handOver.link.InOld() {
		return
	}
	if p := d.publisher.presence; p != nil && (!d.inherited.Active || d.inherited.Started.IsZero()) {
		d.crashed = p.loadState()
	}
	d.options.Sessions.Watch(d.publisher.watchSession)
	d.active.Store(true)
	if d.options.Activated != nil {
		d.options.Activated()
	}
}

// Run waits for the feature level, and keeps the directory until ctx ends. Nothing is reported after it has returned.
func (d *Directory) Run(ctx context.Context) {
	var running sync.WaitGroup
	if a := d.arrivals.Load(); a != nil {
		running.Go(func() { d.sendArrivals(ctx, a) })
	}
	d.awaitFeatureLevel(ctx)
	if p := d.publisher.presence; p != nil {
		losses := lossReporter{&d.options, d.partition, d.crashed}
		running.Go(func() { losses.run(ctx, p.started) })
	}
	if d.Active() {
		d.publisher.run(ctx)
	}
	d.end()
	running.Wait()
	d.publisher.handleInputs(true)
	if p := d.publisher.presence; p != nil {
		p.flushWaiting()
	}
}

// awaitFeatureLevel meanwhile does the work of upgrades, which need no other gateway's directory.
func (d *Directory) awaitFeatureLevel(ctx context.Context) {
	for p := d.publisher; !d.Active(); d.activateIfAllowed() {
		select {
		case <-ctx.Done():
			return
		case <-p.inbox.wake:
			p.handleInputs(false)
		case <-time.After(tickPause):
			if pr := p.presence; pr != nil && !pr.repeatAt.IsZero() && !p.handOver.link.Split() {
				pr.advance(time.Now())
			}
		}
	}
}

// Adopt reports these devices offline unless they come back. It returns false if this gateway cannot do that.
func (d *Directory) Adopt(list []Departure) bool {
	p := d.publisher
	return d.Active() && p.presence != nil && p.inbox.post(input{task: func() { p.presence.adoptDepartures(list) }})
}

// FindHolders asks the owner of a key which gateways have sessions of it. No holders prove nothing: a session may have
// just begun, or the owner may be suspected or under repair. late names an owner that did not answer before ctx ended.
func (d *Directory) FindHolders(ctx context.Context, key fsm.DeviceKey) (holders []fsm.GatewayID, late fsm.GatewayID) {
	v := d.publisher.view.Load()
	if v == nil {
		return nil, ""
	}
	owner := v.findOwner(session.KeyHash(key), "")
	if d.Suspects(owner) {
		return nil, ""
	}
	holders, err := holdersCall.Ask(ctx, d.options.Network, owner, key)
	if err != nil {
		return nil, owner
	}
	return holders, ""
}

// Suspects reports whether a gateway is unlikely to answer.
func (d *Directory) Suspects(id fsm.GatewayID) bool { return d.members.lookUp(id).suspected }

// Suspect notes that a gateway did not answer in time. It is suspected until it answers a ping.
func (d *Directory) Suspect(id fsm.GatewayID) {
	d.members.update(id, func(m *member) { m.suspected = true })
}
