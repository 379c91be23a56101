package carry

import (
	"cmp"
	"errors"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// layer is an event.Stream on the connection to the target. The relay reads and writes it as if it were one broker, so
// TLS, WebSocket, back-pressure and all ways to end a session work as without it. This file has the way to the device,
// and uplink.go the way back.
type layer struct {
	merger
	uplink
	guard
	t     *transfer
	conn  *event.Conn // the relay closes it
	lower event.Stream

	connack    []byte // until the device gets it
	fromTarget splitter
	target     feed
	lastHeld   time.Time // when the target last sent a message with QoS 1 or 2
	overlap    overlap
	alignment  alignment
	received   int   // messages of the target
	paused     bool  // the target was not read to the end
	err        error // why the stream to the device ends
	kicked     bool  // the target closed although the device had not left

	// hidesRetained is set while retained messages can only result from the transfer's own SUBSCRIBE. MQTT 3 cannot
	// subscribe without them, and the device had them when it subscribed.
	hidesRetained bool
	hiding        bool            // the current packet of the target is hidden
	hidden        map[uint16]bool // QoS 2 messages that wait for their PUBREL
}

func newLayer(t *transfer, conn *event.Conn, connack []byte) *layer {
	l := &layer{
		merger: newMerger(t.connect.ReceiveMaximum), t: t, conn: conn, lower: conn.Lower(), connack: connack,
		hidesRetained: t.connect.Version == mqtt.V311 && !t.resumed && !t.connect.Bridge && !t.connect.CleanStart,
		hidden:        map[uint16]bool{},
		uplink:        uplink{published: map[uint16]bool{}, releases: map[uint16]bool{}},
	}
	for _, s := range t.sources {
		l.feeds = append(l.feeds, &s.feed)
	}
	l.target.send = func(b []byte) { l.toTarget = append(l.toTarget, b...) }
	l.feeds = append(l.feeds, &l.target)
	l.order, l.predecessor = l.feeds, l.findPredecessor
	l.skips = func(f *feed, p piece) bool { return l.skipOverlap(f, p) || l.skipOvertaken(f, p) }
	conn.Wrap(l)
	return l
}

// isGone reports whether the device can acknowledge nothing more.
func (l *layer) isGone() bool { return l.left || l.err != nil || l.conn.Closed() }

// greet sends the CONNACK, and passes on what the device has sent meanwhile.
func (l *layer) greet(present bool) {
	mqtt.SetSessionPresent(l.connack, present)
	l.out, l.connack = l.connack, nil
	l.passEarly()
	l.heard = false // the device sent those packets without its CONNACK
}

// Read implements event.Stream.
func (l *layer) Read(p []byte) (int, error) {
	l.readTarget(p)
	l.t.advance()
	if l.connack != nil {
		return 0, cmp.Or[error](l.err, event.ErrAgain)
	}
	carried, err := l.fill(l.t.loop.Now(), len(p))
	if carried > 0 {
		l.t.carrier.messages.Add(uint64(carried))
	}
	l.flushUplink() // fill may have hidden a message
	l.err = cmp.Or(l.err, err)
	switch n := copy(p, l.out); {
	case n > 0:
		if l.out = l.out[n:]; len(l.out) == 0 {
			l.out = nil
		}
		return n, nil
	case l.err != nil:
		return 0, l.err
	case l.t.finished && l.isPlain() && l.isSettled() && l.fromTarget.atBoundary() && len(l.hidden) == 0 &&
		!l.keepsHiding():
		l.conn.Unwrap(l.lower)
	}
	return 0, event.ErrAgain
}

func (l *layer) hasRoom() bool {
	return !l.target.isFull() && len(l.urgent)+len(l.t.subacks.held) < maxQueuedBytes
}

func (l *layer) readTarget(buffer []byte) {
	for l.err == nil {
		if l.paused = !l.hasRoom(); l.paused {
			return
		}
		switch n, err := l.lower.Read(buffer); {
		case n > 0:
			l.takeFromTarget(buffer[:n])
		case errors.Is(err, event.ErrAgain):
			return
		default:
			if l.err, l.kicked = err, !l.left; l.kicked {
				l.t.blameLastStep()
			}
		}
	}
}

func (l *layer) takeFromTarget(chunk []byte) { l.err = l.fromTarget.split(chunk, l.routeFromTarget) }

func (l *layer) routeFromTarget(p piece) {
	if p.kind == mqtt.PUBLISH || p.kind == mqtt.PUBREL {
		l.received++
	}
	if p.kind != 0 {
		l.hiding = p.kind == mqtt.PUBLISH && l.hideMessage(p)
		l.noteOverlap(p)
		l.t.noteSharedTopics(p)
	}
	switch {
	case l.hiding:
	case p.kind == mqtt.PUBREL && l.hidden[p.id] && !p.more:
		delete(l.hidden, p.id)
		l.inject(mqtt.AppendAck(nil, mqtt.PUBCOMP, p.id))
	case p.kind == mqtt.PUBLISH, p.kind == mqtt.PUBREL:
		l.noteAligned(&l.target, p)
		l.noteHeld(p)
		l.add(&l.target, p)
	case p.kind == 0, p.more:
		p.id = 0 // of the device's own messages
		l.add(&l.target, p)
	case p.kind == mqtt.SUBACK && l.t.takeSuback(p.data):
	case (p.kind == mqtt.SUBACK || p.kind == mqtt.UNSUBACK) && l.t.holdAnswer(p.data):
	case p.kind == mqtt.PINGRESP && l.takePong():
	default:
		l.urgent = append(l.urgent, p.data...)
	}
}

// hideMessage acknowledges a message of the target that only a transfer has caused, or an outdated retained one. It
// reports whether p is such a message.
func (l *layer) hideMessage(p piece) bool {
	head, _ := mqtt.ParsePublishHead(p.data)
	if unasked := head.Retain && l.isUnasked(head.Topic); !unasked && !isMarker(head.Topic) && !l.isOutdated(p) {
		return false
	}
	l.acknowledgeHidden(p)
	return true
}

func (l *layer) acknowledgeHidden(p piece) {
	switch p.qos {
	case 1:
		l.inject(mqtt.AppendAck(nil, mqtt.PUBACK, p.id))
	case 2:
		l.hidden[p.id] = true
		l.inject(mqtt.AppendAck(nil, mqtt.PUBREC, p.id))
	}
}

// flush writes what is due to the target, and has the relay fetch what is due to the device.
func (l *layer) flush() {
	if l.conn.Closed() {
		return
	}
	l.flushUplink()
	if l.connack == nil && l.hasOutput() || l.paused && l.hasRoom() {
		l.conn.Wake()
	}
}
