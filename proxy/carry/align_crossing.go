package carry

import (
	"errors"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// A later queue can lack a message for two reasons: the message is older than that whole queue, or it is newer and has not
// crossed yet. So such a message waits until the shared topics have caught up, and the brokers have sent what that brought.

// crossingCheck is the state of that wait. It counts messages as the alignment does.
type crossingCheck struct {
	covered  int       // so many have crossed
	asked    int       // covered at the end of the running check; 0: none runs
	answered time.Time // by the ledger; zero until then
	retryAt  time.Time
}

// mayStillMatch reports whether a later feed has a message that f lacks, and may be about to get the next one of f.
func (l *layer) mayStillMatch(next messageHash, f, later *feed) bool {
	streams := l.alignment.streams
	own, other := streams[sourceTopic{f, next.topic}], streams[sourceTopic{later, next.topic}]
	if !own.has(next.payload) || other == nil || other.has(next.payload) || own.ambiguous || other.ambiguous || len(later.queue) == 0 {
		return false
	}
	// If f has the last message of the later feed, their order is known.
	return !own.has(other.messages[len(other.messages)-1].payload) && l.t.awaitsCrossing(own.messages[own.position[next.payload]].number)
}

// awaitsCrossing reports whether a message must wait, and begins a check for it.
func (t *transfer) awaitsCrossing(number int) bool {
	c := &t.layer.alignment.check
	ledger, canAsk := t.carrier.ledger.(Confirmer)
	if !c.answered.IsZero() && (t.haveBrokersAnswered(c) || t.hasPassed(t.carrier.timing.login, c.answered)) {
		*c = crossingCheck{covered: c.asked}
	}
	if number < c.covered || !canAsk || t.unordered || t.layer.isGone() || t.hasPassed(t.carrier.timing.outage, t.started) {
		return false
	}
	if c.asked == 0 && !t.loop.Now().Before(c.retryAt) {
		c.asked = t.layer.alignment.count
		owner := t.arrival.Owner
		change := fsm.SessionChange{Owner: owner, At: t.carrier.tables.StoredSession(owner.Key, owner.Tenant).At}
		t.carrier.calls.Go(func() {
			err := ledger.ConfirmSwitch(t.ctx, change)
			t.loop.Post(func() { t.takeCrossing(errors.Is(err, fsm.ErrMessagesKept) || !t.isSessionAt(change.At)) })
		})
	}
	return true
}

// takeCrossing handles the ledger's answer. A PINGRESP then follows the copies that each broker has got.
func (t *transfer) takeCrossing(failed bool) {
	switch c := &t.layer.alignment.check; {
	case t.finished, t.layer.isGone():
	case failed:
		c.asked, c.retryAt = 0, t.loop.Now().Add(t.carrier.timing.pause)
	default:
		c.answered, t.layer.checkPings = t.loop.Now(), append(t.layer.checkPings, t.layer.pingTarget())
		for _, s := range t.sources {
			if s.state == draining && !s.showsQueue {
				s.showsQueue = true
				s.link.send(mqtt.AppendPing(nil))
			}
		}
	}
	t.advance()
}

func (t *transfer) haveBrokersAnswered(c *crossingCheck) bool {
	owesAnswer := func(s *source) bool {
		// The answer to an earlier PINGREQ of the proof ends showsQueue, and the proof gets the later one.
		return s.state == draining && !s.feed.isFull() && (s.showsQueue || s.proof.awaited && !s.proof.pinged.After(c.answered))
	}
	return (len(t.layer.checkPings) == 0 || t.layer.target.isFull()) && !slices.ContainsFunc(t.sources, owesAnswer)
}
