package legacy

import (
	"context"
	"iter"
	"log/slog"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/directory"
	"github.com/turnout-mqtt/turnout/proxy"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

// Queue takes the events of a Presence. *webhook.Webhook is one.
type Queue interface {
	directory.Reporter
	On() bool                    // false: nobody receives events
	Attach(*Presence)            // the queue runs the Presence, and passes its State on in an upgrade
	IsUpgrading() bool           // this gateway has two processes
	MakeRoom(n int) (excess int) // drops events until n more fit; excess is how many still do not
	CountDropped(n int)
}

// Sessions knows the sessions of this gateway. *proxy.Gateway does.
type Sessions interface {
	HasSession(proxy.DeviceHash) bool
}

// PresenceOptions are what a Presence is made of.
type PresenceOptions struct {
	Self         func() string // the ID of this gateway
	Name         string
	OfflineAfter time.Duration
	Queue        Queue
	Sessions     Sessions
	Fleet        Fleet
	Pass         func(ctx context.Context, list []byte) error // calls TakeOver on another gateway
	SayFarewell  func(context.Context)                        // calls Farewell on all other gateways
	Recheck      func(context.Context, iter.Seq[proxy.Begun]) // see Takeover.Repeat; may be nil
	Logger       *slog.Logger
}

// Presence decides which devices have gone online and offline, until the directory works.
type Presence struct {
	options PresenceOptions

	mu         sync.Mutex // guards what follows; the queue's lock comes after it
	departures departures
	watched    *sessionCopy         // of the neighbour; may be nil
	crashed    []*sessionCopy       // of gateways whose devices are still to be reported
	seen       map[string]lifecycle // by gateway
	stopped    bool                 // another gateway has the departures
	recheckDue bool                 // see recheckDepartures

	adopt          func([]directory.Departure) bool // nil until the directory works
	directorySince time.Time
}

// NewPresence returns a Presence that is attached to its queue.
func NewPresence(o PresenceOptions) *Presence {
	p := &Presence{options: o, departures: newDepartures(), seen: map[string]lifecycle{}}
	o.Queue.Attach(p)
	return p
}

// NoteConnections takes in what happened to devices here, and never waits. Lost entries count as dropped events.
func (p *Presence) NoteConnections(batch []connlog.Entry, lost int) {
	o := &p.options
	if !o.Queue.On() {
		return
	}
	due, self := time.Now().Add(o.OfflineAfter), fsm.GatewayID(o.Self())
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.adopt == nil {
		o.Queue.CountDropped(lost)
	}
	for i := range batch {
		e := &batch[i]
		if p.adopt != nil && e.Last.After(p.directorySince) || e.Event == connlog.Refused || isAnonymous(e) {
			continue
		}
		d := directory.Device{
			At: e.Last.UnixMilli(), Key: fsm.DeviceKey(e.Key), ClientID: e.ClientID, Cluster: fsm.ClusterName(e.Cluster),
			Node: fsm.NodeName(e.Node), Reason: e.Reason, Gateway: self, GatewayName: o.Name,
		}
		if e.Event == connlog.Ended {
			p.departures.add(newDeparture(d, e.Begun, due))
			continue
		}
		id, _, _ := identifyDevice(e.Key, e.ClientID)
		p.forgetOlderCopies(id, e.Begun)
		if left := p.departures.cancel(id); left == nil || left.Node != d.Node || left.Cluster != d.Cluster {
			o.Queue.ReportDevice(true, &d)
		}
	}
	p.limitDepartures()
}

func isAnonymous(e *connlog.Entry) bool { return e.Key == "" && e.ClientID == "" }

// limitDepartures counts departures against the buffer of the queue, which drops its events first. The caller holds p.mu.
func (p *Presence) limitDepartures() {
	q := p.options.Queue
	q.CountDropped(p.departures.dropOldest(q.MakeRoom(len(p.departures.order))))
}

// Elsewhere returns NoteElsewhere, or nil if nobody receives events.
func (p *Presence) Elsewhere() func([]proxy.Begun) {
	if !p.options.Queue.On() {
		return nil
	}
	return p.NoteElsewhere
}

// NoteElsewhere takes in sessions that began on other gateways.
func (p *Presence) NoteElsewhere(begun []proxy.Begun) {
	if !p.options.Queue.On() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, b := range begun {
		p.departures.noteMove(b.Device.Client, int64(b.At))
		p.forgetOlderCopies(b.Device.Client, int64(b.At))
	}
}

// UseDirectory leaves presence to the session directory, which watches all sessions by now. adopt gets the departures.
func (p *Presence) UseDirectory(adopt func([]directory.Departure) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.adopt, p.directorySince = adopt, time.Now()
}

// Run reports offline devices until ctx ends, and then passes the departures to another gateway.
func (p *Presence) Run(ctx context.Context) {
	var watching sync.WaitGroup
	defer watching.Wait()
	watching.Go(func() { repeatEachSecond(ctx, func() { p.watchNeighbour(ctx) }) })
	repeatEachSecond(ctx, func() { p.recheckDepartures(ctx); p.reportOffline(time.Now()) })
	if !p.options.Queue.IsUpgrading() {
		p.passDepartures(ctx)
	}
}

func repeatEachSecond(ctx context.Context, step func()) {
	for tick := time.Tick(time.Second); ; step() {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
	}
}

// reportOffline reports the devices that have had no session for offline_after.
func (p *Presence) reportOffline(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.adopt != nil {
		if list := p.listDepartures(); len(list) == 0 || p.adopt(list) {
			clear(p.departures.byDevice)
			p.departures.order, p.crashed = nil, nil
		}
	}
	if p.options.Queue.IsUpgrading() || p.recheckDue {
		return // the devices may be back, unseen by this process
	}
	for d := p.departures.takeDue(now); d != nil; d = p.departures.takeDue(now) {
		p.reportUnlessBack(d)
	}
	p.departures.forgetMoves(now, 2*p.options.OfflineAfter) // a move must be known for longer than a departure waits
	p.reportCrashedDevices(now)
}

// reportUnlessBack reports a device offline unless it has a newer session. The caller holds p.mu.
func (p *Presence) reportUnlessBack(d *departure) (reported bool) {
	if p.departures.hasMoved(d) || d.hashed && p.options.Sessions.HasSession(d.hash) {
		return false
	}
	p.options.Queue.ReportDevice(false, &d.Device)
	return true
}
