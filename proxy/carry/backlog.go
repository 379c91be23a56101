package carry

import (
	"slices"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// backlog is the queue that the target has from an earlier stay of the device, which left before it was carried. These
// messages are older than those of the later places. The target would put new messages behind them without a boundary,
// so the switch waits until they are delivered.
type backlog struct {
	flowing  bool
	older    int // sources that come before it
	ping     int // number of the PINGREQ of the current round; 0: there is none
	received int // layer.received when the round began
}

// findBacklog puts the target before the sources that the device reached after it.
func (t *transfer) findBacklog(left []fsm.LeftPlace) {
	if !t.resumed || t.holder == nil {
		return
	}
	older := 0
	for _, l := range left {
		switch {
		case !l.Outcome.Waiting():
		case t.carrier.tables.Topology().SharesSessions(l.Place, t.arrival.At):
			t.backlog = backlog{flowing: true, older: older}
			t.layer.order = append(slices.Clone(t.layer.feeds[:older]), &t.layer.target)
			t.layer.holds = t.isBehindBacklog
			return
		case t.sources[older].place == l.Place:
			older++
		}
	}
}

// advanceBacklog ends the backlog after a round of PINGREQ that began with all acknowledged and brought no message.
func (t *transfer) advanceBacklog() {
	b, l := &t.backlog, t.layer
	if !b.flowing || l.isGone() {
		return
	}
	awaitsOlder := slices.ContainsFunc(t.sources[:b.older], func(s *source) bool { return s.feed.blocking })
	switch {
	case t.unordered, t.hasPassed(t.carrier.timing.ack, t.greeted):
		t.endBacklog()
	case t.subscribed.IsZero(), b.ping > l.pongs, awaitsOlder, l.target.open > 0:
	case len(l.target.queue) > 0:
		if t.isBehindBacklog(&l.target) {
			t.endBacklog()
		}
	case b.ping != 0 && b.received == l.received:
		t.endBacklog()
	default:
		b.ping, b.received = l.pingTarget(), l.received
	}
}

// isBehindBacklog reports whether the next message of a feed is the copy of a retained one. The target queues that for
// its session too, and it would overtake the older messages of the sources.
func (t *transfer) isBehindBacklog(f *feed) bool {
	guard, ok := t.carrier.ledger.(RetainedGuard)
	if !ok || f != &t.layer.target || f.queue[0].kind != mqtt.PUBLISH {
		return false
	}
	topic, payload := mqtt.ParseMessage(f.queue[0].data, t.connect.Version)
	return guard.IsCopy(t.arrival.Owner, t.arrival.At, string(topic), string(payload))
}

func (t *transfer) endBacklog() {
	t.backlog.flowing, t.layer.order, t.layer.holds = false, t.layer.feeds, nil
}
