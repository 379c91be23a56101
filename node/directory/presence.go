package directory

import (
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

const (
	queryPause    = time.Second // before a query is repeated
	maxPerTick    = 20_000      // queries, and repeated online events
	maxDepartures = 1 << 20     // on top of mostSessions; further ones are forgotten, and a reset event says so
	// repeatWait lets all owners report and takeovers finish before online events are repeated.
	repeatWait = 2 * time.Second
)

// presence reports the sessions of this gateway as online and offline. Only the publisher's goroutine uses it.
type presence struct {
	*Options
	streams    *streams
	started    time.Time
	departures departures
	quiet      map[*session.Session]struct{} // live sessions without an online event of their own
	announced  map[session.Moment]bool       // live sessions whose online event an owner had repeated
	overflows  uint64                        // of the Reporter, as last seen
	cutOff     bool                          // of the view, as last seen

	waiting      onlineQueue
	unannounced  map[*session.Session]struct{} // quiet sessions that need an online event after all
	mostSessions int                           // that this process has had when one ended

	// A repetition sends an online event for every live session, because the receiver may have wrong ones.
	repeatAt     time.Time      // when it starts or started; zero: there is none
	repeatCursor uint64         // id of the last session
	repeated     session.Moment // when a repetition last sent events
	resetReason  string         // of the reset event that follows it; empty: none does
}

func (o *Options) describeSession(s *session.Session, reason string, at int64) Device {
	d := describeDevice(o.Tables.Topology(), s.Key, s.ClientID(), &record{place: s.Place, tenant: s.Tenant})
	d.Gateway, d.GatewayName, d.Reason, d.At = o.Self, o.Name, reason, at
	return d
}

// reportArrival sends an online event, unless the device only came back to the same place. It reports whether it did.
func (p *presence) reportArrival(s *session.Session, r *record, at int64) bool {
	returned, moved := false, false
	for _, d := range p.listOlder(r) {
		returned = true
		moved = moved || !d.trusted || d.place != r.place || d.tenant.RuleHash() != r.tenant.RuleHash()
		p.dropDeparture(d)
	}
	// repeatOnline cannot find a session without flagTakeover if the device was elsewhere in between.
	news := !returned || moved || !r.has(flagTakeover) && len(p.streams.view.ids) > 1
	// During an upgrade, the owner may lack the records from which it would see that.
	news = news || slices.ContainsFunc(p.streams.view.ids, p.Excuses)
	if news {
		p.reportOnline(s, onlineEvent{at: at, first: true})
	} else {
		p.quiet[s] = struct{}{}
	}
	return news
}

// listOlder returns the departures of older sessions of the same device.
func (p *presence) listOlder(r *record) []*departure {
	return slices.DeleteFunc(slices.Clone(p.departures.byDevice[r.device.Client]), func(d *departure) bool {
		return d.begun >= r.begun || p.Tables.Topology().Separates(d.tenant, r.tenant)
	})
}

// awaitReturn starts offline_after for a session that has ended.
func (p *presence) awaitReturn(s *session.Session, r record, reason string, at int64) {
	for _, d := range p.listOlder(&r) {
		p.dropDeparture(d)
	}
	if p.mostSessions = max(p.mostSessions, p.Sessions.Len()); len(p.departures.byDue) >= maxDepartures+p.mostSessions {
		p.streams.sendRecord(kindDrop, &r)
		p.scheduleReset(ReasonDropped)
		return
	}
	r.flags |= flagEnded
	notice := kindEnded
	if r.begun < p.repeated || p.announced[s.Begun] {
		r.flags, notice = r.flags|flagRepeated, kindPut
	}
	_, unannounced := p.unannounced[s]
	p.departures.add(&departure{
		record: r, event: p.describeSession(s, reason, at), due: time.Now().Add(p.OfflineAfter),
		// If the device has another session here, the last online event may be about that one.
		trusted: !unannounced && p.repeatAt.IsZero() && p.Sessions.NewestOfHash(r.device, func(other *session.Session) bool {
			return other.Place != s.Place
		}) == nil,
	})
	p.streams.sendRecord(notice, &r)
}

// adoptDepartures waits for devices that left another gateway or an earlier process.
func (p *presence) adoptDepartures(list []Departure) {
	now := time.Now()
	for i := range list {
		from := &list[i]
		d := &departure{record: identifyDevice(from.Key, from.ClientID), event: from.Device}
		d.begun, d.tenant, d.names = from.Begun, from.Tenant, packNames(from.Key, from.ClientID, from.Gateway)
		d.flags |= flagEnded | flagAdopted
		if from.Repeated {
			d.flags |= flagRepeated
		}
		d.due = now.Add(p.OfflineAfter - max(0, now.Sub(time.UnixMilli(from.At))))
		if old := p.departures.find(&d.record); old != nil {
			d.event.At = max(d.event.At, old.event.At)
			p.departures.remove(old)
		}
		p.departures.add(d)
		p.streams.sendRecord(kindPut, &d.record)
	}
}

func (p *presence) dropDeparture(d *departure) {
	p.departures.remove(d)
	p.streams.sendRecord(kindDrop, &d.record)
}

// advance asks about the departures that are due, and goes on with a repetition.
func (p *presence) advance(now time.Time) {
	if p.cutOff && !p.streams.view.cutOff {
		p.repeatAfterAbsence(now)
	}
	p.cutOff = p.streams.view.cutOff
	backlog := p.readBacklog(now)
	room := min(p.fillRoom(), maxPerTick)
	if !backlog.Failing {
		room -= p.continueRepetition(now, (room+1)/2)
		room -= p.continueAnnouncing(now, (room+1)/2)
	}
	again := now.Add(queryPause + p.streams.view.queryDelay() + p.streams.view.markerPause())
	for room > 0 {
		switch d := p.departures.takeDue(now, again); {
		case d == nil:
			return
		case d.number == 0:
			d.gone = [2]bool{}
			p.streams.sendRecord(kindQuery, &d.record)
			room--
		case d.number == inheritedNumber && !backlog.Inheriting:
			d.number = backlog.Last
		case d.number <= backlog.Done:
			p.dropDeparture(d)
		}
	}
}

// readBacklog returns the state of the Reporter. If that has dropped events, they are scheduled again.
func (p *presence) readBacklog(now time.Time) Backlog {
	backlog := p.Reporter.Backlog()
	if backlog.Overflows != p.overflows {
		p.overflows = backlog.Overflows
		p.scheduleRepetition(now)
		for d := range p.departures.all {
			d.number = 0
		}
	}
	return backlog
}

// applyVerdict takes in the answer to a query. All targets must agree that the device is gone, so a gateway that is cut
// off and does not know it yet cannot decide alone.
func (p *presence) applyVerdict(from fsm.GatewayID, m *message) {
	d := p.departures.find(&m.record)
	if d == nil || d.number != 0 {
		return
	}
	switch m.kind {
	case kindSuperseded:
		p.dropDeparture(d)
	case kindOlder:
		d.waited = true
	case kindUnknown:
		p.streams.sendRecord(kindPut, &d.record)
	case kindGone:
		for i, id := range p.streams.findTargets(&d.record) {
			d.gone[i] = d.gone[i] || id == from || id == ""
		}
		if d.gone[0] && d.gone[1] && p.fillRoom() > 0 { // without room, the query is repeated
			p.reportOffline(d)
		}
	}
}

// postponeEnd dates an offline event after the online events of older sessions that lasted longer.
func (p *presence) postponeEnd(d *departure) {
	if d.waited {
		d.event.At = max(d.event.At, time.Now().Add(-p.OfflineAfter).UnixMilli())
	}
}

func (p *presence) reportOffline(d *departure) {
	p.postponeEnd(d)
	d.number, d.trusted = p.Reporter.ReportDevice(false, &d.event), false
	d.flags |= flagReported
	p.streams.sendRecord(kindReported, &d.record)
}

// repeatOnline sends the online event of one session again.
func (p *presence) repeatOnline(r *record) {
	// The time is read first, so that it is not later than the end of the session.
	now, topo := time.Now(), p.Tables.Topology()
	s := p.Sessions.NewestOfHash(r.device, func(s *session.Session) bool { return !topo.Separates(s.Tenant, r.tenant) })
	if s != nil && s.Connected() {
		p.announced[s.Begun] = true
		p.reportOnline(s, onlineEvent{at: now.UnixMilli()})
	} else if !r.has(flagTakeover) { // the table does not file it under its hash
		p.scheduleRepetition(now)
	}
	if s == nil && r.has(flagEnded) && len(p.departures.byDevice[r.device.Client]) == 0 { // it was delivered already
		d := newDeparture(topo, r, p.Self, p.Name)
		d.At, d.Reason = now.Add(-p.OfflineAfter).UnixMilli(), reasonLost
		p.adoptDepartures([]Departure{d})
	}
	for _, d := range p.departures.byDevice[r.device.Client] { // its offline event must be the latest one instead
		d.trusted, d.waited, d.number = false, true, 0
	}
}

// repeatAfterAbsence corrects what other gateways reported while they could not reach this one. An offline event is at
// least offline_after old, so none can be later than the online events of a process that is younger than that.
func (p *presence) repeatAfterAbsence(now time.Time) {
	if now.Sub(p.started) > p.OfflineAfter {
		p.scheduleRepetition(now)
	}
}

func (p *presence) scheduleRepetition(now time.Time) {
	if p.repeatAt.IsZero() {
		for d := range p.departures.all {
			d.trusted = false
		}
	}
	p.repeatAt, p.repeatCursor = now.Add(repeatWait), 0
}

// scheduleReset makes up for departures that nobody knows any more.
func (p *presence) scheduleReset(reason string) {
	if p.resetReason == "" {
		p.Logger.Warn("offline events may be missing; repeating online events, then sending a reset", "reason", reason)
	}
	p.resetReason = reason
	p.scheduleRepetition(time.Now())
}

// continueRepetition sends up to limit online events, and returns how many it sent.
func (p *presence) continueRepetition(now time.Time, limit int) (sent int) {
	if p.repeatAt.IsZero() || now.Before(p.repeatAt) || len(p.waiting.order) > 0 {
		return 0
	}
	p.repeated = p.Sessions.Clock.Next()
	for s := range p.Sessions.Scan(p.repeatCursor, false) {
		if sent >= limit {
			return sent
		}
		if p.repeatCursor = s.ID; isNamed(s) {
			p.reportOnline(s, onlineEvent{at: now.UnixMilli()})
			sent++
		}
	}
	if p.resetReason != "" {
		p.reportReset(p.resetReason, p.repeatAt)
	}
	p.repeatAt, p.resetReason = time.Time{}, ""
	return sent
}

func (p *presence) reportReset(reason string, before time.Time) {
	p.Reporter.ReportGateway(GatewayEvent{
		Change: GatewayReset, ID: p.Self, Name: p.Name, At: time.Now(), Reason: reason, Before: before,
	})
}
