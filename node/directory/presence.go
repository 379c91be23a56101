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
	maxDepartures = 1 << 20     // further ones are forgotten, and a reset event says so
	// repeatWait lets all owners report and takeovers finish before online events are repeated.
	repeatWait = 2 * time.Second
)

// presence reports the sessions of this gateway as online and offline. Only the publisher's goroutine uses it.
type presence struct {
	*Options
	streams    *streams
	started    time.Time
	departures departures
	overflows  uint64 // of the Reporter, as last seen
	cutOff     bool   // the view has no quorum

	// A repetition sends an online event for every live session, because the receiver may have wrong ones.
	repeatAt     time.Time      // when it starts or started; zero: there is none
	repeatCursor uint64         // id of the last session
	repeated     session.Moment // when a repetition last sent events
	needsReset   bool           // a reset event follows it
}

func (p *presence) describeSession(s *session.Session, reason string, at int64) Device {
	d := describeDevice(p.Tables.Topology(), s.Key, s.ClientID(), &record{place: s.Place, tenant: s.Tenant})
	d.Gateway, d.GatewayName, d.Reason, d.At = p.Self, p.Name, reason, at
	return d
}

func (p *presence) reportOnline(s *session.Session, at int64) {
	p.Reporter.ReportDevice(true, new(p.describeSession(s, reasonAccepted, at)))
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
	if news {
		p.reportOnline(s, at)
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
	if len(p.departures.byDue) >= maxDepartures {
		p.streams.sendRecord(kindDrop, &r)
		p.scheduleReset(time.Now())
		return
	}
	r.flags |= flagEnded
	notice := kindEnded
	if r.begun < p.repeated {
		r.flags, notice = r.flags|flagRepeated, kindPut
	}
	p.departures.add(&departure{
		record: r, event: p.describeSession(s, reason, at), due: time.Now().Add(p.OfflineAfter),
		// If the device has another session here, the last online event may be about that one.
		trusted: p.repeatAt.IsZero() && p.Sessions.NewestOfHash(r.device, func(other *session.Session) bool {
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
	if p.cutOff && p.streams.view.quorum {
		p.repeatAfterAbsence(now)
	}
	p.cutOff = !p.streams.view.quorum
	backlog := p.readBacklog(now)
	room := min(backlog.Room, maxPerTick)
	if !backlog.Failing {
		room -= p.continueRepetition(now, (room+1)/2)
	}
	for room > 0 {
		switch d := p.departures.takeDue(now, now.Add(queryPause)); {
		case d == nil:
			return
		case d.number == 0:
			d.gone = [2]bool{}
			p.streams.sendRecord(kindQuery, &d.record)
			room--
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
		if d.gone[0] && d.gone[1] {
			p.reportOffline(d)
		}
	}
}

func (p *presence) reportOffline(d *departure) {
	if d.waited { // the older session lasted longer, and may have had a later online event
		d.event.At = max(d.event.At, time.Now().Add(-p.OfflineAfter).UnixMilli())
	}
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
		p.reportOnline(s, now.UnixMilli())
	} else if !r.has(flagTakeover) { // the table does not file it under its hash
		p.scheduleRepetition(now)
	}
	for _, d := range p.departures.byDevice[r.device.Client] {
		d.trusted = false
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

// scheduleReset makes up for departures that were forgotten.
func (p *presence) scheduleReset(now time.Time) {
	if !p.needsReset {
		p.Logger.Warn("too many devices wait for their offline event; a reset event will replace some of these")
	}
	p.needsReset = true
	p.scheduleRepetition(now)
}

// continueRepetition sends up to limit online events, and returns how many it sent.
func (p *presence) continueRepetition(now time.Time, limit int) (sent int) {
	if p.repeatAt.IsZero() || now.Before(p.repeatAt) {
		return 0
	}
	p.repeated = p.Sessions.Clock.Next()
	for s := range p.Sessions.Scan(p.repeatCursor, false) {
		if sent >= limit {
			return sent
		}
		if p.repeatCursor = s.ID; isNamed(s) {
			p.reportOnline(s, now.UnixMilli())
			sent++
		}
	}
	if p.needsReset {
		p.reportReset(ReasonDropped, p.repeatAt)
	}
	p.repeatAt, p.needsReset = time.Time{}, false
	return sent
}

func (p *presence) reportReset(reason string, before time.Time) {
	p.Reporter.ReportGateway(GatewayEvent{
		Change: GatewayReset, ID: p.Self, Name: p.Name, At: time.Now(), Reason: reason, Before: before,
	})
}
