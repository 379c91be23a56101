package carry

import (
	"context"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/relay"
)

const (
	hidingTick     = time.Second // between two looks whether a layer may leave
	maxNotedTopics = 500         // of one connection
)

// RetainedGuard is a Ledger that knows of unfinished copies of retained messages.
type RetainedGuard interface {
	// FindOutdated returns the values at a place that the device must not get yet. It must not block.
	FindOutdated(fsm.SessionOwner, fsm.Place) (values fsm.OutdatedValues, unfinished bool)
	// NoteRetained keeps the copy from undoing a retained message of the device. It bounds its own time.
	NoteRetained(ctx context.Context, owner fsm.SessionOwner, at fsm.Place, topic string, payload []byte)
}

// CopyWatcher is a Ledger that knows what a running copy of retained messages does. Its methods must not block.
type CopyWatcher interface {
	// IsWriting reports whether the copy could overwrite a retained message that the device publishes now.
	IsWriting(fsm.SessionOwner, fsm.Place) bool
	// DelayRetained reports whether a value may have been replaced at the old broker. If not, the copy sends it later.
	DelayRetained(owner fsm.SessionOwner, at fsm.Place, topic, payload string) bool
}

// guard is the part of a layer that acts while the broker with the device's newest retained messages is down. The
// target may have outdated ones from an earlier stay, which it would send at each SUBSCRIBE.
type guard struct {
	look  event.Timer
	noted map[string]bool // topics that the ledger has been told of

	// During a transfer:
	carried   map[string]fsm.OutdatedValues // the last message of the sources on each of the device's topics
	racesCopy bool                          // the device has sent a retained message that the copy must not overwrite
	strayed   bool                          // it has sent one before its arrival was recorded
}

func (c *Carrier) findOutdated(a *Arrival) (values fsm.OutdatedValues, unfinished bool) {
	if g, ok := c.ledger.(RetainedGuard); ok {
		return g.FindOutdated(a.Owner, a.At)
	}
	return "", false
}

// attachGuard gives a connection without a transfer a layer, if there are values to hide. It returns the part of the
// broker's answer that the relay must send.
func (c *Carrier) attachGuard(a Arrival, pair *relay.Pair, connect *mqtt.Connect, answer []byte) []byte {
	if values, _ := c.findOutdated(&a); values == "" || !pair.Framer.AtBoundary() {
		return answer
	}
	t := &transfer{
		carrier: c, arrival: Arrival{Owner: a.Owner, At: a.At}, loop: pair.Upstream.Loop(), resumed: true, finished: true,
		connect: mqtt.Connect{Version: connect.Version, ReceiveMaximum: connect.ReceiveMaximum},
	}
	length, _, _ := mqtt.PacketLength(answer, 0)
	t.layer = newLayer(t, pair.Upstream, nil)
	t.layer.out = slices.Clone(answer[:length])
	t.layer.takeFromTarget(answer[length:])
	t.layer.flush()
	return nil
}

// readRetained returns the topic and the payload of a retained message on one of the device's own topics, and the values
// that are hidden. The payload of a long message is cut off. ok is false unless a copy is unfinished.
func (l *layer) readRetained(p piece) (topic, payload string, outdated fsm.OutdatedValues, ok bool) {
	if !isRetained(p) {
		return "", "", "", false
	}
	t := l.t
	if outdated, ok = t.carrier.findOutdated(&t.arrival); !ok {
		return "", "", "", false
	}
	name, value := mqtt.ParseMessage(p.data, t.connect.Version)
	return string(name), string(value), outdated, t.carrier.tables.Topology().IsTopicOf(t.arrival.Owner.Key, string(name))
}

// isOutdated reports whether a PUBLISH of the target must not reach the device. If the value turns out to be current, the
// copy sends it again.
func (l *layer) isOutdated(p piece) bool {
	topic, payload, outdated, ok := l.readRetained(p)
	return ok && outdated.Hides(topic, payload)
}

// noteRetained tells the ledger of a PUBLISH of the device that may make no difference at the target.
func (l *layer) noteRetained(p piece) {
	topic, payload, outdated, ok := l.readRetained(p)
	l.racesCopy = l.racesCopy || ok
	l.noteStrayValue(p)
	if !ok || payload != "" && !outdated.Hides(topic, payload) || l.noted[topic] || len(l.noted) >= maxNotedTopics {
		return
	}
	if l.noted == nil {
		l.noted = map[string]bool{}
	}
	l.noted[topic] = true
	c, owner, at := l.t.carrier, l.t.arrival.Owner, l.t.arrival.At
	c.calls.Go(func() { c.ledger.(RetainedGuard).NoteRetained(c.ctx, owner, at, topic, []byte(payload)) })
}

// noteStrayValue handles a retained message that the device publishes while it takes its backlog. It may leave before
// the switch, so the next copy must read the target, wherever the device goes.
func (l *layer) noteStrayValue(p piece) {
	if t := l.t; t.backlog.flowing && !l.strayed && isRetained(p) {
		l.strayed = true
		unread := fsm.SessionChange{Owner: t.arrival.Owner, Left: t.arrival.At, Retained: fsm.RetainedFailed}
		t.carrier.ledger.Note(unread, nil)
	}
}

// awaitsCopy reports whether the device's packets must wait, because MQTT has no conditional write.
func (l *layer) awaitsCopy() bool {
	if l.racesCopy {
		t := l.t
		w, ok := t.carrier.ledger.(CopyWatcher)
		l.racesCopy = ok && !t.finished && len(l.toTarget) < maxQueuedBytes && w.IsWriting(t.arrival.Owner, t.arrival.At)
	}
	return l.racesCopy
}

// skipOvertaken hides a retained message of the target that would follow another message of a source on its topic, if
// that may be a newer value: a gateway that has missed the switch publishes at the source after the copy.
func (l *layer) skipOvertaken(f *feed, p piece) bool {
	t := l.t
	w, ok := t.carrier.ledger.(CopyWatcher)
	if !ok || t.finished || p.kind != mqtt.PUBLISH || f == &l.target && (p.more || !isRetained(p)) {
		return false
	}
	name, value := mqtt.ParseMessage(p.data, t.connect.Version)
	topic, payload := string(name), string(value)
	last, known := l.carried[topic]
	if f != &l.target {
		if known || len(l.carried) < maxNotedTopics && t.carrier.tables.Topology().IsTopicOf(t.arrival.Owner.Key, topic) {
			if l.carried == nil {
				l.carried = map[string]fsm.OutdatedValues{}
			}
			l.carried[topic] = fsm.OutdatedValues("").With(topic, payload)
		}
		return false
	}
	if !known || last.Names(topic, payload) || !w.DelayRetained(t.arrival.Owner, t.arrival.At, topic, payload) {
		return false
	}
	l.acknowledgeHidden(p)
	return true
}

// keepsHiding reports whether the layer must stay for the sake of outdated values, and arranges for the next look.
func (l *layer) keepsHiding() bool {
	values, _ := l.t.carrier.findOutdated(&l.t.arrival)
	if values != "" && !l.look.Armed() {
		l.look.Fire = func() {
			if !l.conn.Closed() {
				l.conn.Wake()
			}
		}
		l.t.loop.Arm(&l.look, l.t.loop.Now().Add(hidingTick))
	}
	return values != ""
}
