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

const (
	maxTick       = 500 * time.Millisecond // short enough for a keep alive of one second
	maxRetryPause = 30 * time.Second
)

// transfer carries the session of one device during one connection. It takes the steps in their order: prepare,
// subscribe at the target, switch, drain, delete. Events only change state; advance then takes the steps that are due.
type transfer struct {
	carrier *Carrier
	arrival Arrival
	connect mqtt.Connect
	arrived fsm.SessionChange // what announce records
	resumed bool              // the target had a session
	notes   *notes

	loop    *event.Loop
	timer   event.Timer
	ctx     context.Context // of the calls to the ledger
	cancel  context.CancelFunc
	layer   *layer
	restore restore
	sources []*source

	// When each step was taken; zero until then.
	started, prepared, subscribed, greeted, announced time.Time

	switching bool      // Ledger.Switch is running
	switched  bool      // and has succeeded
	retryAt   time.Time // after it has failed
	fullSince time.Time // the target is not read, because its messages wait
	unordered bool      // they wait no longer
	finished  bool
}

// start puts a layer on the connection to the target and asks the ledger for the subscriptions.
func (t *transfer) start(target *event.Conn, connack, rest []byte, from []fsm.Place, stored fsm.StoredSession) {
	c := t.carrier
	c.running.Add(1)
	t.ctx, t.cancel = context.WithCancel(c.ctx)
	t.loop, t.timer.Fire, t.notes.before = target.Loop(), t.advance, t.announce
	t.started = t.loop.Now()
	for _, place := range from {
		t.sources = append(t.sources, newSource(t, place, stored.Clean && place == stored.At))
	}
	t.restore.inPlace = t.resumed && c.tables.Topology().SharesSessions(stored.At, t.arrival.At)
	t.layer = newLayer(t, target, bytes.Clone(connack))
	t.layer.takeFromTarget(rest)
	owner, to := t.arrival.Owner, t.arrival.At
	c.calls.Go(func() {
		subs, complete := c.ledger.Prepare(t.ctx, owner, to)
		t.loop.Post(func() {
			if !t.layer.isGone() {
				t.prepared = t.loop.Now()
				t.subscribeAtTarget(subs, complete)
			}
			t.advance()
		})
	})
	t.advance()
}

// hasPassed reports whether a step was taken at least d ago.
func (t *transfer) hasPassed(d time.Duration, since time.Time) bool {
	return !since.IsZero() && t.loop.Now().Sub(since) >= d
}

// backOff returns a pause that is a part of the transfer's age. While a gateway is down, transfers last and pile up.
func (t *transfer) backOff(least, most time.Duration, parts int) time.Duration {
	return max(least, min(most, t.loop.Now().Sub(t.started)/time.Duration(parts)))
}

// advance takes all steps that are due. It runs after every event, and at every tick until the transfer is finished.
func (t *transfer) advance() {
	defer t.layer.flush()
	if t.finished {
		return
	}
	now, waits, gone := t.loop.Now(), &t.carrier.timing, t.layer.isGone()
	if t.subscribed.IsZero() && !t.prepared.IsZero() && len(t.restore.waiting) == 0 && !gone {
		t.subscribed = now
		for _, s := range t.sources {
			s.begin()
		}
	}
	// With unknown subscriptions, publishes stay at the source until the device has had time to subscribe.
	if !t.subscribed.IsZero() && (t.restore.complete || gone || t.hasPassed(waits.settle, t.greeted)) {
		t.announce()
	}
	if t.isSwitchDue() {
		t.switchPublishes()
	}
	t.limitHolding()
	busy := t.announced.IsZero() && !gone
	for _, s := range t.sources {
		s.advance()
		busy = busy || s.isBusy()
	}
	if t.greeted.IsZero() && !gone && t.mayGreet() {
		t.greeted = now
		t.layer.greet(t.isSessionPresent())
	}
	t.layer.answerReleases()
	if !busy {
		t.finish()
	} else if !t.timer.Armed() {
		t.loop.Arm(&t.timer, now.Add(t.backOff(waits.tick, maxTick, 40)))
	}
}

// mayGreet reports whether Session Present is known, or the device has waited long enough for its CONNACK.
func (t *transfer) mayGreet() bool {
	if t.subscribed.IsZero() {
		return t.hasPassed(t.carrier.timing.slow, t.prepared) || !t.prepared.IsZero() && t.layer.target.isFull()
	}
	return t.hasPassed(t.carrier.timing.greeting, t.subscribed) ||
		!slices.ContainsFunc(t.sources, func(s *source) bool { return s.state == resuming })
}

// isSessionPresent reports whether the device has its subscriptions at the target, and will get its queue.
func (t *transfer) isSessionPresent() bool {
	r := &t.restore
	if t.connect.CleanStart || t.connect.Version == mqtt.V31 || !r.complete || r.denied {
		return false
	}
	return t.resumed || len(r.waiting) == 0 && slices.ContainsFunc(t.sources, func(s *source) bool { return !s.absent })
}

// announce records, once, that the session is at the target.
func (t *transfer) announce() {
	if !t.announced.IsZero() {
		return
	}
	t.announced, t.notes.before = t.loop.Now(), nil
	// A device that gets Session Present 0 knows of no other subscriptions. MQTT 3.1 cannot tell it that.
	known := t.restore.complete || t.connect.Version != mqtt.V31
	t.arrived.Reset = known && !t.subscribed.IsZero() && !t.restore.inPlace
	t.arrived.Subscribe = t.restore.granted
	t.notes.record(t.arrived)
}

// isSwitchDue allows a retry only for the confirmation. A connection that the device has silently left must not take
// the session back from a later one.
func (t *transfer) isSwitchDue() bool {
	if t.announced.IsZero() || t.switched || t.switching {
		return false
	}
	return t.retryAt.IsZero() || t.hasPassed(0, t.retryAt) && !t.layer.isGone() && t.isStillAtTarget()
}

func (t *transfer) switchPublishes() {
	c, change := t.carrier, fsm.SessionChange{Owner: t.arrival.Owner, At: t.arrival.At, Connect: true}
	change.Clean, t.switching = t.arrived.Clean, true
	c.calls.Go(func() {
		err := c.ledger.Switch(t.ctx, change)
		t.loop.Post(func() {
			t.switching, t.switched = false, err == nil
			t.retryAt = t.loop.Now().Add(t.backOff(c.timing.slow, maxRetryPause, 8))
			t.advance()
		})
	})
}

// Locator is a Ledger that may know more than the tables, which stand still in the old process of an upgrade.
type Locator interface {
	// LocateSession must not block.
	LocateSession(fsm.SessionOwner) fsm.Place
}

// isStillAtTarget reports whether no later connection has taken the session elsewhere.
func (t *transfer) isStillAtTarget() bool {
	tables, owner := t.carrier.tables, t.arrival.Owner
	at := tables.StoredSession(owner.Key, owner.Tenant).At
	if l, ok := t.carrier.ledger.(Locator); ok {
		at = l.LocateSession(owner)
	}
	return at == t.arrival.At || tables.Topology().SharesSessions(at, t.arrival.At)
}

// limitHolding gives up the order of messages if keeping it would starve the device. While the target is not read, its
// PUBACKs and PINGRESPs wait too.
func (t *transfer) limitHolding() {
	switch {
	case !t.layer.target.isFull():
		t.fullSince = time.Time{}
	case t.fullSince.IsZero():
		t.fullSince = t.loop.Now()
	}
	waits := &t.carrier.timing
	t.unordered = t.unordered || t.hasPassed(waits.slow, t.fullSince) || t.hasPassed(waits.hold, t.greeted)
}

// blameLastStep notes what the transfer did before the target closed a connection that the device had not left.
func (t *transfer) blameLastStep() {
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
	t.finished, t.notes.before = true, nil
	t.arrival.Connect, t.connect = nil, mqtt.Connect{Version: t.connect.Version}
	t.loop.Disarm(&t.timer)
	t.cancel()
	t.carrier.running.Add(-1)
	t.layer.conn.Wake()
}
