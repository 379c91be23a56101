package directory

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/transit"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// Names of the calls between the two processes of an upgrade.
const (
	callIdentity = "directory-identity"
	callArrivals = "directory-arrivals"
	callPresence = "directory-presence"
)

// identity lets a successor go on as the same holder and owner.
type identity struct {
	Epoch    uint64                      `cbor:"1,keyasint"`
	Started  time.Time                   `cbor:"2,keyasint"`           // of presence; zero: none is reported
	Active   bool                        `cbor:"3,keyasint,omitempty"` // with Started: the old process wrote stateFile
	Receiver string                      `cbor:"4,keyasint,omitempty"`
	Others   map[fsm.GatewayID]neighbour `cbor:"5,keyasint,omitempty"`
}

// neighbour has the fields of a member and its holder that no snapshot repairs.
type neighbour struct {
	Absent     bool   `cbor:"1,keyasint,omitempty"`
	Stopped    uint64 `cbor:"2,keyasint,omitempty"`
	Epoch      uint64 `cbor:"3,keyasint,omitempty"`
	Missed     bool   `cbor:"4,keyasint,omitempty"`
	NeedsReset bool   `cbor:"5,keyasint,omitempty"`
	Released   bool   `cbor:"6,keyasint,omitempty"`
	Loss       loss   `cbor:"7,keyasint"`
	Reported   uint64 `cbor:"8,keyasint,omitempty"`
}

// lastPresence is what the old process still had to report.
type lastPresence struct {
	Departures  []Departure             `cbor:"1,keyasint,omitempty"`
	Quiet       map[session.Moment]bool `cbor:"2,keyasint,omitempty"`
	Repeating   bool                    `cbor:"3,keyasint,omitempty"`
	Repeated    session.Moment          `cbor:"4,keyasint,omitempty"`
	ResetReason string                  `cbor:"5,keyasint,omitempty"`
	CutOff      bool                    `cbor:"6,keyasint,omitempty"`
	Repaired    bool                    `cbor:"7,keyasint,omitempty"`
	// Queued have their offline events in the queue that the Reporter passes on. An overflow or a crash may lose those.
	Queued []Departure `cbor:"8,keyasint,omitempty"`
}

// inheritedNumber stands for the number that an event of the old process gets in this one.
const inheritedNumber = math.MaxUint64

// handOver is the publisher's state during an upgrade. It is zero at other times.
type handOver struct {
	link      *transit.Link
	postponed []func() // until this process has all sessions
	// The old process remembers the sessions that a crash of the successor would end.
	released []*session.Session
	arrived  []Departure
}

// whenWhole runs a task now, or after the hand-over if the other process may have sessions.
func (p *publisher) whenWhole(task func()) {
	if p.handOver.link.Split() {
		p.handOver.postponed = append(p.handOver.postponed, task)
	} else {
		task()
	}
}

// offerState answers a call on the publisher's goroutine, behind all inputs so far.
func offerState[State any](p *publisher, l *transit.Link, name string, read func() State) {
	transit.Handle(l, name, func(ctx context.Context, _ transit.None) (none State, _ error) {
		result := make(chan State, 1)
		if !p.inbox.post(input{task: func() { result <- read() }}) {
			return none, transit.ErrGone
		}
		select {
		case state := <-result:
			return state, nil
		case <-ctx.Done():
			return none, ctx.Err()
		}
	})
}

// BeginHandOver implements transit.Part.
func (d *Directory) BeginHandOver(l *transit.Link) {
	p := d.publisher
	p.inbox.post(input{task: func() { p.handOver.link = l }})
	offerState(p, l, callIdentity, d.describeIdentity)
	offerState(p, l, callPresence, p.describePresence)
	transit.Handle(l, callArrivals, func(_ context.Context, list []Departure) (bool, error) {
		return p.inbox.post(input{task: func() { p.handOver.arrived = append(p.handOver.arrived, list...) }}), nil
	})
}

func (d *Directory) describeIdentity() identity {
	p := d.publisher
	out := identity{Epoch: p.epoch, Active: d.Active(), Receiver: p.Receiver, Others: map[fsm.GatewayID]neighbour{}}
	if p.presence != nil {
		out.Started = p.presence.started
	}
	for _, row := range p.Tables.Topology().Gateways {
		m := d.members.lookUp(row.ID)
		d.partition.mu.Lock()
		h := d.partition.ensureHolder(row.ID)
		out.Others[row.ID] = neighbour{m.absent, m.stopped, h.epoch, h.missed, h.needsReset, h.released, h.loss, h.reported}
		d.partition.mu.Unlock()
	}
	return out
}

func (p *publisher) describePresence() lastPresence {
	pr := p.presence
	if pr == nil {
		return lastPresence{}
	}
	if pr.flushWaiting() {
		pr.scheduleRepetition(time.Now())
	}
	backlog := pr.readBacklog(time.Now())
	out := lastPresence{
		Quiet: map[session.Moment]bool{}, Repeating: !pr.repeatAt.IsZero(), Repeated: pr.repeated,
		ResetReason: pr.resetReason, CutOff: pr.cutOff, Repaired: p.streams.repaired || len(pr.unannounced) > 0,
	}
	if len(pr.announced) > 0 {
		out.Repeated = p.Sessions.Clock.Next()
	}
	for s := range pr.unannounced {
		out.Quiet[s.Begun] = true
	}
	for s := range pr.quiet {
		out.Quiet[s.Begun] = true
	}
	for d := range pr.departures.all {
		if d.number == 0 {
			out.Departures = append(out.Departures, pr.exportDeparture(d))
		} else if d.number > backlog.Done {
			out.Queued = append(out.Queued, pr.exportDeparture(d))
		}
	}
	return out
}

// JoinHandOver implements transit.Part. Call it before Open.
func (d *Directory) JoinHandOver(l *transit.Link) (err error) {
	if d.inherited, err = transit.Fetch[identity](l, callIdentity); err != nil {
		return err
	}
	d.publisher.epoch = d.inherited.Epoch
	d.publisher.handOver.link = l
	d.members.known = map[fsm.GatewayID]*member{}
	for id, n := range d.inherited.Others {
		d.members.known[id] = &member{absent: n.Absent, silent: n.Absent, suspected: n.Absent, stopped: n.Stopped}
		h := d.partition.ensureHolder(id)
		h.epoch, h.missed, h.needsReset = n.Epoch, n.Missed, n.NeedsReset
		h.released, h.loss, h.reported = n.Released, n.Loss, n.Reported
	}
	if !d.inherited.Started.IsZero() {
		d.arrivals.Store(&arrivals{link: l, inbox: inbox{wake: make(chan struct{}, 1)}})
	}
	return nil
}

// NoteInherited sends the record of a session that came from the old process, so that takeover finds it.
func (d *Directory) NoteInherited(s *session.Session) {
	if p := d.publisher; d.Active() && !p.alone.Load() && isNamed(s) {
		p.inbox.post(input{task: func() { p.streams.sendRecord(kindPut, new(p.trackSession(s))) }})
	}
}

// NoteReleased remembers a session that went to the successor.
func (d *Directory) NoteReleased(s *session.Session) {
	if p := d.publisher; isNamed(s) {
		p.inbox.post(input{task: func() { p.handOver.released = append(p.handOver.released, s) }})
	}
}

// arrivals are sessions that began in the successor, on their way to the old process.
type arrivals struct {
	link  *transit.Link
	inbox inbox
}

// NoteAdopted must be called for each session that enters the table. It does not wait.
func (d *Directory) NoteAdopted(s *session.Session) {
	if a := d.arrivals.Load(); a != nil && isNamed(s) && !s.Since().Before(d.opened) {
		a.inbox.post(input{session: s})
	}
}

func (d *Directory) sendArrivals(ctx context.Context, a *arrivals) {
	defer d.arrivals.Store(nil)
	for {
		select {
		case <-ctx.Done():
			return
		case <-a.link.Context().Done():
			return
		case <-a.inbox.wake:
		}
		var list []Departure
		for _, in := range slices.Concat(a.inbox.takeAll(false)...) {
			list = append(list, d.options.describeLost(in.session))
		}
		_, _ = transit.Call[bool](ctx, a.link, callArrivals, list) // it fails only when nobody needs them any more
	}
}

func (o *Options) describeLost(s *session.Session) Departure {
	return Departure{Device: o.describeSession(s, reasonLost, 0), Begun: s.Begun, Tenant: s.Tenant, Repeated: true}
}

// EndHandOver implements transit.Part.
func (d *Directory) EndHandOver(l *transit.Link) {
	p, settle := d.publisher, d.reportLostSuccessor
	if l.InSuccessor() {
		last, err := transit.Fetch[lastPresence](l, callPresence)
		if settle = func() { d.inheritPresence(&last) }; err != nil {
			settle = d.reportLostPredecessor
		}
	}
	p.inbox.post(input{task: func() {
		if p.presence != nil {
			settle()
		}
		if l.Split() {
			p.regroupSessions()
			for _, s := range p.streams.to {
				s.stale = true
			}
		}
		for _, task := range p.handOver.postponed {
			task()
		}
		p.handOver = handOver{}
	}})
}

// regroupSessions removes the sessions that went to a successor from their groups.
func (p *publisher) regroupSessions() {
	for _, s := range p.handOver.released {
		key := groupKey{s.Key, s.Tenant.RuleHash()}
		if g := p.groups[key]; g != nil {
			if delete(g.sessions, s.ID); len(g.sessions) == 0 {
				delete(p.groups, key)
			}
		}
	}
}

func (d *Directory) inheritPresence(last *lastPresence) {
	pr := d.publisher.presence
	for ended := range pr.departures.all {
		if ended.begun < last.Repeated {
			ended.flags |= flagRepeated
		}
	}
	d.awaitDevices(append(last.Departures, last.Queued...))
	for _, q := range last.Queued {
		r := record{device: identifyDevice(q.Key, q.ClientID).device, begun: q.Begun}
		if queued := pr.departures.find(&r); queued != nil {
			queued.number, queued.flags = inheritedNumber, queued.flags|flagReported
		}
	}
	pr.repeated, pr.resetReason, pr.cutOff = last.Repeated, last.ResetReason, last.CutOff
	pr.streams.repaired = pr.streams.repaired || last.Repaired
	if last.Repeating || d.inherited.Receiver != pr.Receiver { // a new receiver knows none of the kept sessions
		pr.scheduleRepetition(time.Now())
	}
	for s := range pr.Sessions.Scan(0, false) {
		if last.Quiet[s.Begun] {
			pr.quiet[s] = struct{}{}
		}
	}
}

// reportLostSuccessor waits for the devices that the successor had.
func (d *Directory) reportLostSuccessor() {
	p := d.publisher
	list, now := p.handOver.arrived, time.Now().UnixMilli()
	for _, s := range p.handOver.released {
		list = append(list, p.describeLost(s))
		p.presence.forgetSession(s)
	}
	for i := range list {
		list[i].At = now
	}
	d.awaitDevices(list)
}

// reportLostPredecessor makes up for the sessions and events that ended with the old process. The other owners
// adopt the records that they have, and a reset covers the rest.
func (d *Directory) reportLostPredecessor() {
	p := d.publisher
	for id, s := range p.streams.to {
		s.orphans = id != p.Self
	}
	d.inheritPresence(&lastPresence{Repeated: p.Sessions.Clock.Next()})
	p.presence.scheduleReset(reasonCrash)
}

func (d *Directory) awaitDevices(list []Departure) {
	if d.Active() {
		d.publisher.presence.adoptDepartures(list)
	} else if len(list) > 0 {
		d.options.AdoptInactive(list)
	}
}
