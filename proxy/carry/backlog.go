package carry

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
)

// Confirmer is a Ledger that can ask the gateways about the switch of an earlier connection.
type Confirmer interface {
	// ConfirmSwitch is Switch without the write.
	ConfirmSwitch(ctx context.Context, change fsm.SessionChange) error
}

// backlog is the queue that the target has from an earlier stay of the device, which left before it was carried. These
// messages are older than those of the later places. The target would put new messages behind them without a boundary,
// so the switch waits until they are delivered. So does the copy of retained messages that the device subscribes to.
type backlog struct {
	flowing  bool
	older    int // sources that come before it
	ping     int // number of the PINGREQ of the current round; 0: there is none
	received int // layer.received when the round began

	// owed says that gateways may still add older messages, as they do just after an outage of the target or an older source.
	owed      bool
	asking    bool // the ledger, about that
	askedAt   time.Time
	confirmed bool // all gateways have said that they keep none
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
			owed := !l.Crossed && len(t.carrier.tables.Topology().SharedTopics) > 0 ||
				slices.ContainsFunc(t.sources[:older], func(s *source) bool { return s.wasDown })
			t.backlog = backlog{flowing: true, older: older, owed: owed}
			t.layer.order = append(slices.Clone(t.layer.feeds[:older]), &t.layer.target)
			t.forgetMarker(l)
			return
		case t.sources[older].place == l.Place:
			older++
		}
	}
}

// advanceBacklog ends the backlog after a round of PINGREQ that began with all acknowledged and brought no message.
// It also ends if the switch of an earlier connection is written late, because new messages then come to the target.
func (t *transfer) advanceBacklog() {
	b, l := &t.backlog, t.layer
	if !b.flowing || l.isGone() {
		return
	}
	awaitsOlder := slices.ContainsFunc(t.sources[:b.older], func(s *source) bool { return s.feed.blocking })
	switch {
	case t.unordered, t.hasPassed(t.carrier.timing.ack, t.greeted), t.isBacklogSettled(), t.isSessionAt(t.arrival.At):
		t.endBacklog()
	case b.owed && !t.hasPassed(t.carrier.timing.outage, t.started):
		t.askForCrossing()
	case t.subscribed.IsZero(), b.ping > l.pongs, awaitsOlder, !l.target.isIdle():
	case b.ping != 0 && b.received == l.received:
		t.endBacklog()
	default:
		b.ping, b.received = l.pingTarget(), l.received
	}
}

// askForCrossing finds out whether the shared messages from before the device's last arrival have reached the target.
func (t *transfer) askForCrossing() {
	b, c := &t.backlog, t.carrier
	ledger, canAsk := c.ledger.(Confirmer)
	if b.owed = canAsk; !canAsk || b.asking || t.loop.Now().Sub(b.askedAt) < c.timing.pause {
		return
	}
	b.asking, b.askedAt = true, t.loop.Now()
	change := fsm.SessionChange{Owner: t.arrival.Owner, At: t.holder.place}
	c.calls.Go(func() {
		err := ledger.ConfirmSwitch(t.ctx, change)
		t.loop.Post(func() {
			b.asking, b.owed = false, errors.Is(err, fsm.ErrMessagesKept)
			if b.confirmed = err == nil; b.confirmed && b.flowing {
				for _, s := range t.sources[:b.older] { // an earlier round may have missed the last of them
					s.proof.caughtUp, s.proof.quiet = false, false
				}
			}
			t.advance()
		})
	})
}

// isConfirmed reports whether no gateway keeps messages for the sources. A backlog delays the switch, which usually shows that.
func (t *transfer) isConfirmed() bool {
	return t.isSwitched() || t.backlog.flowing && t.backlog.confirmed
}

// isBacklogSettled reports whether the tables have learned since the CONNECT that the earlier session waits no longer.
// The target's queue then comes from a connection that broke off, and has only the newest of the sources' group messages.
func (t *transfer) isBacklogSettled() bool {
	tables, owner := t.carrier.tables, t.arrival.Owner
	return slices.ContainsFunc(tables.StoredSession(owner.Key, owner.Tenant).Left, func(l fsm.LeftPlace) bool {
		return !l.Outcome.Waiting() && tables.Topology().SharesSessions(l.Place, t.arrival.At)
	})
}

func (t *transfer) endBacklog() {
	t.backlog.flowing, t.layer.order = false, t.layer.feeds
}
