package carry

import (
	"errors"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// Locator is a Ledger that may know more than the tables, which stand still in the old process of an upgrade.
type Locator interface {
	// LocateSession must not block.
	LocateSession(fsm.SessionOwner) fsm.Place
}

// mayAnnounce reports whether messages for the device may go to the target. Until then the next CONNECT begins anew, and
// so gets Session Present 0 again if that is due.
func (t *transfer) mayAnnounce() bool {
	if t.subscribed.IsZero() || t.refused || t.backlog.flowing {
		return false
	}
	return t.connect.CleanStart || !t.lacksSubscriptions() || t.hasBeenTold()
}

// admitChange is called when the device subscribes or unsubscribes before its arrival is recorded. The tables take such
// a change only after the arrival.
func (t *transfer) admitChange(c *fsm.SessionChange) bool {
	t.compareChange(c)
	isNew := func(s fsm.Subscription) bool { return !slices.Contains(t.restore.granted, s) }
	repeats := len(c.Unsubscribe) == 0 && !c.Incomplete && !slices.ContainsFunc(c.Subscribe, isNew)
	if repeats && t.backlog.flowing {
		return false
	}
	t.endBacklog()
	t.announce()
	return true
}

// announce records, once, that the session is at the target.
func (t *transfer) announce() {
	if !t.announced.IsZero() {
		return
	}
	t.announced, t.notes.admit = t.loop.Now(), nil
	// A device that gets Session Present 0 knows of no other subscriptions. MQTT 3.1 cannot tell it that.
	known := t.restore.complete || t.connect.Version != mqtt.V31
	t.arrived.Reset = known && !t.subscribed.IsZero() && !t.restore.inPlace
	t.arrived.Subscribe = t.restore.granted
	t.notes.record(t.arrived)
	t.notes.admit = t.compareChange
	t.endArrival()
}

// endArrival ends [Carrier.IsArriving], unless a later connection of the device is arriving too.
func (t *transfer) endArrival() {
	t.carrier.arriving.CompareAndDelete(arrivalKey{t.arrival.Owner, t.arrival.At}, t)
}

// isSwitchDue allows a retry only for the confirmation. A connection that the device has silently left must not take
// the session back from a later one.
func (t *transfer) isSwitchDue() bool {
	if t.announced.IsZero() || t.isSwitched() || t.switching {
		return false
	}
	isBack := func(s *source) bool { return s.awaitsKept() && t.hasPassed(t.carrier.timing.pause, t.switchFailed) }
	isDue := t.hasPassed(0, t.retryAt) || slices.ContainsFunc(t.sources, isBack)
	return t.retryAt.IsZero() || isDue && !t.layer.isGone() && t.isSessionAt(t.arrival.At)
}

// followRestore has the switch repeated after a restore, which loses the writes of its last moments.
func (t *transfer) followRestore() {
	if tables := t.carrier.tables; !t.switching && !t.layer.isGone() && tables.RestoredAfter(t.index) {
		t.index, t.switched, t.retryAt = tables.Index(), time.Time{}, time.Time{}
	}
}

// awaitsKept reports whether the broker is back from an outage, and a gateway is about to give it older messages.
func (s *source) awaitsKept() bool {
	return s.t.kept && s.state == draining && !s.t.hasPassed(s.t.carrier.timing.outage, s.since)
}

// awaitsShared reports whether a shared topic may still bring this broker a message that the target had before the device
// subscribed there. If the gateway that carries the topic is silent, the next one needs several seconds to take over.
func (s *source) awaitsShared() bool {
	t := s.t
	return !s.crossed && s.state == draining && !t.announced.IsZero() && !t.unordered && !t.isSwitched() &&
		!t.hasPassed(t.carrier.timing.outage, t.announced)
}

// isSharedMessage reports whether a packet is a live message on a topic that this broker shares. Stored values must not
// wait that long, because newer ones could come from here first.
func (s *source) isSharedMessage(p piece) bool {
	topo := s.t.carrier.tables.Topology()
	if p.kind != mqtt.PUBLISH || len(topo.SharedTopics) == 0 {
		return false
	}
	message, _ := mqtt.ParsePublishHead(p.data) // an unknown topic, such as an alias, may be shared
	return !message.Retain && slices.ContainsFunc(topo.SharedTopics, func(shared *fsm.SharedTopic) bool {
		return shared.Stopped == "" && topo.Joins(shared, fsm.Leg{Cluster: s.place.Cluster}) &&
			(len(message.Topic) == 0 || fsm.FiltersOverlap(string(message.Topic), shared.Filter))
	})
}

func (t *transfer) isSwitched() bool { return !t.switched.IsZero() }

func (t *transfer) switchPublishes() {
	c := t.carrier
	change := fsm.SessionChange{Owner: t.arrival.Owner, At: t.arrival.At, From: t.arrived.From, Connect: true}
	change.Clean, t.switching = t.arrived.Clean, true
	c.calls.Go(func() {
		err := c.ledger.Switch(t.ctx, change)
		t.loop.Post(func() {
			if t.switching, t.kept = false, errors.Is(err, fsm.ErrMessagesKept); err == nil {
				t.switched = t.loop.Now()
			} else {
				t.switchFailed = t.loop.Now()
				t.retryAt = t.switchFailed.Add(t.backOff(c.timing.slow, maxRetryPause, 8))
			}
			t.advance()
		})
	})
}

// isSessionAt reports whether the tables have the session at a place.
func (t *transfer) isSessionAt(place fsm.Place) bool {
	tables, owner := t.carrier.tables, t.arrival.Owner
	at := tables.StoredSession(owner.Key, owner.Tenant).At
	if l, ok := t.carrier.ledger.(Locator); ok {
		at = l.LocateSession(owner)
	}
	return tables.Topology().SharesSessions(at, place)
}

// isOvertaken reports whether a later connection has taken the session elsewhere.
func (t *transfer) isOvertaken() bool {
	return !t.isSessionAt(t.arrival.At) && (t.isSwitched() || !t.isSessionAt(t.arrived.From))
}
