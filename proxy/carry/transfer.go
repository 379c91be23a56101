package carry

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// transfer carries the session of one device during one connection. It takes the steps in their order: resume the old
// session, prepare, subscribe at the target, switch, drain, delete. Events only change state; advance then takes the
// steps that are due.
type transfer struct {
	carrier *Carrier
	arrival Arrival
	connect mqtt.Connect
	arrived fsm.SessionChange // what announce records
	resumed bool              // the target had a session
	notes   *notes
	// lostAtTarget says that the tables have the session at the target, which credibly denies it.
	lostAtTarget bool
	guessed      bool // its subscriptions are not all noted, so the device may never have had a session
	diverted     bool // until the switch, gateways publish at the old place
	sawOutage    bool // an earlier connection could not reach a broker that has a session

	device  *event.Conn // the relay owns it
	loop    *event.Loop
	timer   event.Timer
	ctx     context.Context // of the calls to the ledger
	cancel  context.CancelFunc
	layer   *layer
	restore restore
	sources []*source // oldest first
	holder  *source   // the one to which gateways publish; nil if an earlier connection has switched
	backlog backlog
	subacks subacks
	values  missedValues
	gaps    map[uint64]bool // the shared topics that have had messages, and whether the device is reported for them

	// When each step was taken; zero until then.
	started, admitted, prepared, subscribed, greeted, announced, switchFailed, switched time.Time

	index      uint64    // of the tables; see followRestore
	stranger   bool      // the session belongs to another user name, so only its broker can admit this login
	refused    bool      // the holder has refused the login, so the session stays there
	present    bool      // the device was sent Session Present 1
	switching  bool      // Ledger.Switch is running
	retryAt    time.Time // after it has failed
	kept       bool      // because a gateway still keeps a message for a source
	fullSince  time.Time // the target is not read, because its messages wait
	targetLate time.Time // its SUBACKs are overdue
	unordered  bool      // they wait no longer
	finished   bool
}

// start puts a layer on the connection to the target and connects to the sources.
func (t *transfer) start(target *event.Conn, connack, rest []byte, from []fsm.Place, stored fsm.StoredSession) {
	c := t.carrier
	c.running.Add(1)
	c.arriving.Store(arrivalKey{t.arrival.Owner, t.arrival.At}, t)
	t.ctx, t.cancel = context.WithCancel(c.ctx)
	t.loop, t.timer.Fire, t.notes.admit = target.Loop(), t.advance, t.admitChange
	t.started, t.index = t.loop.Now(), c.tables.Index()
	for _, place := range from {
		s := newSource(t, place, &stored)
		if t.sources = append(t.sources, s); place == stored.At {
			t.holder = s
		}
	}
	t.restore.inPlace = t.resumed && c.tables.Topology().SharesSessions(stored.At, t.arrival.At)
	t.guessed, t.stranger = !stored.Complete, stored.IsOtherLogin(t.arrived.Login)
	t.diverted = t.holder != nil && !stored.Clean
	t.sawOutage = slices.ContainsFunc(stored.Left, func(l fsm.LeftPlace) bool { return l.Outcome == fsm.CarryUnreachable })
	t.layer = newLayer(t, target, bytes.Clone(connack))
	t.findBacklog(stored.Left)
	t.layer.takeFromTarget(rest)
	for _, s := range t.sources {
		s.begin()
	}
	t.advance()
}

// advance takes all steps that are due. It runs after every event, and at every tick until the transfer is finished.
func (t *transfer) advance() {
	defer t.layer.flush()
	if t.finished {
		return
	}
	now, gone := t.loop.Now(), t.layer.isGone()
	if t.subscribed.IsZero() && !t.prepared.IsZero() && len(t.restore.waiting) == 0 && !gone {
		t.subscribed = now
	}
	t.countEarly()
	t.advanceBacklog()
	if t.mayAnnounce() {
		t.announce()
	}
	t.followRestore()
	if t.isSwitchDue() {
		t.switchPublishes()
	}
	t.limitHolding()
	for _, s := range t.sources {
		s.advance()
	}
	if t.admitted.IsZero() && !gone && t.isLoginJudged() {
		t.admit()
	}
	if t.greeted.IsZero() && !gone && t.mayGreet() {
		t.greeted, t.present = now, t.isSessionPresent()
		t.layer.greet(t.present)
	}
	t.followLateQueue()
	t.reportGaps()
	t.releaseAnswers()
	t.layer.answerReleases()
	awaitsDevice := !gone && (t.greeted.IsZero() || t.announced.IsZero() && !t.refused || len(t.subacks.held) > 0)
	if !awaitsDevice && !slices.ContainsFunc(t.sources, (*source).isBusy) {
		t.finish()
	} else if !t.timer.Armed() {
		t.loop.Arm(&t.timer, now.Add(t.chooseTick()))
	}
}

// chooseTick returns the time until the next look. A transfer that only waits for a dead broker needs few.
func (t *transfer) chooseTick() time.Duration {
	longest := 5 * time.Second
	if t.announced.IsZero() || slices.ContainsFunc(t.sources, func(s *source) bool { return s.state != closed }) {
		longest = maxTick
	}
	return t.backOff(t.carrier.timing.tick, longest, 40)
}

// isLoginJudged reports whether all sources have answered the CONNECT, or have had their time. One that has
// been silent for long gets little.
func (t *transfer) isLoginJudged() bool {
	waits := &t.carrier.timing
	return !slices.ContainsFunc(t.sources, func(s *source) bool {
		return s.awaitsVerdict() && !t.hasPassed(waits.login, t.started) && !t.hasPassed(waits.outage, s.outage)
	})
}

// admit asks the ledger for the subscriptions and retained messages, unless the holder has refused the login.
// Its silence does not admit a stranger.
func (t *transfer) admit() {
	if t.admitted = t.loop.Now(); t.holder != nil && t.holder.withholdsSession() {
		t.withholdSession()
		return
	}
	c, owner, to := t.carrier, t.arrival.Owner, t.arrival.At
	c.calls.Go(func() {
		subs, complete := c.ledger.Prepare(t.ctx, owner, to)
		t.loop.Post(func() {
			if t.restore.known = subs; !t.layer.isGone() {
				t.prepared = t.loop.Now()
				t.subscribeAtTarget(subs, complete)
			}
			t.advance()
		})
	})
}

// limitHolding gives up the order of messages if keeping it would starve the device or overflow its queue. While the target
// is not read, its PUBACKs and PINGRESPs wait too.
func (t *transfer) limitHolding() {
	switch {
	case !t.layer.target.isFull():
		t.fullSince = time.Time{}
	case t.fullSince.IsZero():
		t.fullSince = t.loop.Now()
	}
	waits := &t.carrier.timing
	t.unordered = t.unordered || t.hasPassed(waits.slow, t.fullSince) || t.hasPassed(waits.hold, t.greeted) || t.risksOverflow()
}

// blameLastStep notes what the transfer did before the target closed a connection that the device had not left.
func (t *transfer) blameLastStep() {
	if t.device.PeerEnded() {
		return // the device has given up, and its next connection has probably taken the session over
	}
	strikes, key := &t.carrier.strikes, t.arrival.Owner.Key
	if waiting := t.restore.waiting; len(waiting) > 0 {
		strikes.add(t.loop.Now(), step{key, t.arrival.At, waiting[0].Filter})
	}
	for _, s := range t.sources {
		if (s.state == resuming || s.state == draining) && s.link.ready && !s.separate {
			strikes.add(t.loop.Now(), step{key: key, place: s.place})
		}
	}
}

// finish forgets the credentials. The layer leaves the connection as soon as it holds nothing.
func (t *transfer) finish() {
	t.finished, t.notes.admit = true, nil
	t.arrival.Connect, t.connect = nil, mqtt.Connect{Version: t.connect.Version}
	t.layer.alignment = alignment{}
	t.loop.Disarm(&t.timer)
	t.cancel()
	t.endArrival()
	t.carrier.running.Add(-1)
	t.layer.conn.Wake()
}
