package directory

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

const (
	tickPause  = 200 * time.Millisecond // between two looks at members and departures
	batchPause = 20 * time.Millisecond  // after a batch of inputs, so that a busy gateway fills its packets
	clockPause = time.Minute            // between two messages that keep the clocks together
	// maxChunk bounds the lists that a storm fills. Go cannot interrupt the copying of a growing list, so the garbage
	// collector would wait for it with all event loops stopped.
	maxChunk = 1024
)

// input is work for the publisher: a session that began or ended, or a task.
type input struct {
	session   *session.Session
	endReason string
	at        int64 // Unix time in milliseconds
	task      func()
}

// inbox passes inputs to the publisher. It needs no limit, because the publisher never waits for the network.
type inbox struct {
	wake chan struct{}

	mu     sync.Mutex // guards what follows; no other lock is taken under it
	full   [][]input  // chunks before inputs
	inputs []input
	closed bool
}

// post reports whether the publisher will handle the input.
func (b *inbox) post(in input) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return false
	}
	if len(b.inputs) == maxChunk {
		b.full, b.inputs = append(b.full, b.inputs), make([]input, 0, maxChunk)
	}
	if b.inputs = append(b.inputs, in); len(b.inputs) == 1 {
		signal(b.wake)
	}
	return true
}

func (b *inbox) takeAll(last bool) [][]input {
	b.mu.Lock()
	defer b.mu.Unlock()
	chunks := append(b.full, b.inputs)
	b.full, b.inputs, b.closed = nil, make([]input, 0, len(chunks[0])), last
	return chunks
}

// publisher is the holder's side of the directory: it tells the owners about the sessions of this gateway. One
// goroutine handles changes and takes snapshots, so the end of a session never overtakes its record.
type publisher struct {
	*Options
	epoch     uint64 // of this process and its successors, never 0
	members   *members
	partition *partition
	inbox     inbox
	alone     atomic.Bool // nobody needs records: there is neither another gateway nor a Reporter
	view      atomic.Pointer[view]

	streams   *streams
	presence  *presence // nil without a Reporter
	groups    map[groupKey]*group
	clockSent time.Time
	handOver  handOver
}

// group holds the sessions of one key that have no client identifier. Nothing tells them apart and there may be very
// many, so they share one record.
type group struct {
	record
	sessions map[uint64]bool // by id
}

type groupKey struct {
	key  fsm.DeviceKey
	rule uint32
}

// watchSession is the session.Watcher.
func (p *publisher) watchSession(s *session.Session, endReason string) {
	if !p.alone.Load() && isNamed(s) {
		p.inbox.post(input{session: s, endReason: endReason, at: time.Now().UnixMilli()})
	}
}

func isNamed(s *session.Session) bool { return s.Key != "" || s.ClientID() != "" }

func (p *publisher) run(ctx context.Context) {
	var running sync.WaitGroup
	defer running.Wait()
	tick := time.NewTimer(tickPause)
	defer tick.Stop()
	p.followMembers(ctx, &running)
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-p.inbox.wake:
			p.handleInputs(false)
			p.streams.flushUrgent()
			sleep.For(ctx, batchPause)
		case <-tick.C:
			tick.Reset(sleep.UntilRound(p.chooseTick()))
			p.handleInputs(false)
			p.followMembers(ctx, &running)
			whole := !p.handOver.link.Split()
			if p.streams.sendSnapshots(p.eachRecord, whole) && p.presence != nil {
				p.presence.announceQuiet()
			}
			p.sendClock()
			if p.presence != nil && whole {
				p.presence.advance(time.Now())
			} else if p.presence != nil {
				p.presence.fillRoom()
			}
			p.streams.flushUrgent()
		}
	}
}

// chooseTick returns the pause between two looks. The only gateway of a cluster just watches for a second one.
func (p *publisher) chooseTick() time.Duration {
	if p.alone.Load() && len(p.Tables.Topology().Gateways) == 1 {
		return time.Second
	}
	return tickPause
}

// followMembers keeps one stream to each gateway of the view. A new view makes all of them stale.
func (p *publisher) followMembers(ctx context.Context, running *sync.WaitGroup) {
	v, ss := p.members.refreshView(ctx, running), p.streams
	changed := v.hash != ss.view.hash
	ss.repaired = ss.repaired || changed && len(ss.view.ids) > 0
	ss.view = v
	p.view.Store(v)
	p.partition.setView(v)
	if !changed {
		return
	}
	p.Logger.Info("session directory is being rebuilt", "gateways", len(v.ids), "absent", len(v.absent))
	if p.alone.Store(len(v.ids) == 1 && p.presence == nil); p.alone.Load() {
		clear(p.groups)
	}
	for id, s := range ss.to {
		if s.stale = true; !v.contains(id) {
			s.cancel()
			delete(ss.to, id)
		}
	}
	for _, id := range v.ids {
		if ss.to[id] == nil {
			ctx, cancel := context.WithCancel(ctx)
			s := &stream{cancel: cancel}
			ss.to[id] = s
			running.Go(func() { p.keepStream(ctx, id, s) })
		}
	}
}

func (p *publisher) sendClock() {
	if time.Since(p.clockSent) < clockPause {
		return
	}
	p.clockSent = time.Now()
	for _, s := range p.streams.to {
		if s.out != nil {
			s.out.send(p.streams.newClockMessage())
		}
	}
}

func (p *publisher) handleInputs(last bool) {
	for _, chunk := range p.inbox.takeAll(last) {
		p.handleChunk(chunk)
	}
}

func (p *publisher) handleChunk(inputs []input) {
	for _, in := range inputs {
		switch {
		case in.task != nil:
			in.task()
		case p.alone.Load():
		case in.endReason == "":
			p.beginSession(in)
		default:
			p.endSession(in)
		}
	}
}

func (p *publisher) beginSession(in input) {
	r := p.trackSession(in.session)
	if p.presence != nil && !p.presence.reportArrival(in.session, &r, in.at) {
		r.flags |= flagQuiet
	}
	p.streams.sendRecord(kindPut, &r)
}

func (p *publisher) endSession(in input) {
	s := in.session
	if p.presence != nil {
		defer p.presence.forgetSession(s)
	}
	r := p.trackSession(s)
	if key := (groupKey{s.Key, s.Tenant.RuleHash()}); s.ClientID() == "" {
		if delete(p.groups[key].sessions, s.ID); len(p.groups[key].sessions) > 0 {
			return
		}
		delete(p.groups, key)
	}
	if p.presence != nil {
		p.presence.awaitReturn(s, r, in.endReason, in.at)
	} else {
		p.streams.sendRecord(kindDrop, &r)
	}
}

// trackSession returns the record of a session, and adds the session to its group if it needs one.
func (p *publisher) trackSession(s *session.Session) record {
	r := identifyDevice(s.Key, s.ClientID())
	r.begun, r.place, r.tenant = s.Begun, s.Place, s.Tenant
	if s.Notice(r.device).Clean {
		r.flags |= flagClean
	}
	if !p.Takeover {
		r.flags &^= flagTakeover
	}
	if p.presence != nil {
		r.names = packNames(s.Key, s.ClientID(), "")
	}
	if s.ClientID() != "" {
		return r
	}
	key := groupKey{s.Key, s.Tenant.RuleHash()}
	if p.groups[key] == nil {
		p.groups[key] = &group{r, map[uint64]bool{}}
	}
	p.groups[key].sessions[s.ID] = true
	return p.groups[key].record
}

// eachRecord visits the live sessions and the departures.
func (p *publisher) eachRecord(visit func(*record)) {
	if p.alone.Load() {
		return
	}
	var r record
	for s := range p.Sessions.Scan(0, false) {
		if isNamed(s) {
			r = p.trackSession(s)
			visit(&r)
		}
	}
	if p.presence != nil {
		for d := range p.presence.departures.all {
			visit(&d.record)
		}
	}
}

// yieldSession ends the session here that a newer one replaces. Any goroutine may call it.
func (p *publisher) yieldSession(newer *record) {
	topo := p.Tables.Topology()
	replaced := func(s *session.Session) bool { return s.Begun < newer.begun && !topo.Separates(s.Tenant, newer.tenant) }
	if s := p.Sessions.NewestOfHash(newer.device, replaced); s != nil {
		s.YieldTo(session.Begun{At: newer.begun, Node: newer.place.Node, Clean: newer.has(flagClean)})
	}
}

// applyNotice passes a message of an owner on to presence.
func (p *publisher) applyNotice(from fsm.GatewayID, m *message) {
	switch m.kind {
	case kindMissed:
		p.whenWhole(func() { p.presence.repeatAfterAbsence(time.Now()) })
	case kindReset:
		p.whenWhole(func() { p.presence.scheduleReset(reasonLost) })
	case kindAnnounce:
		p.whenWhole(func() { p.presence.repeatOnline(&m.record) })
	case kindGone, kindSuperseded, kindOlder, kindUnknown:
		if !p.handOver.link.Split() { // otherwise the query is repeated
			p.presence.applyVerdict(from, m)
		}
	}
}
