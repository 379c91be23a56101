package carry

import (
	"fmt"
	"math/rand/v2"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

const (
	// maxSpare is how many messages a device may leave unacknowledged as current group traffic. More look like a queue.
	maxSpare = 32
	// echoedOnce is the lowest bit of a marker in the tables.
	echoedOnce = 1
)

// echo is the part of a proof that waits until NATS resends the marker. Many devices do not stay that long.
//
// The transfer that made the switch waits without its device. Later ones must not, because they could take each
// resent message while the device is away. They leave with the device, and pass the marker on in the tables. That
// counts only while the device has acknowledged all that it needs, so each connection first removes the marker there.
//
// NATS may resend a message to a connection that is just closing, which nobody sees. So a marker that was passed on
// must come twice.
type echo struct {
	marker    uint32
	inherited bool
	passedOn  uint32 // for the tables, once the broker has closed the connection
	rested    bool   // a round behind the marker was quiet

	// open has the unacknowledged messages. true is for a spare one, which the target has too: it is not on the device's
	// own topics, and NATS sends it for the first time although it has sent the marker.
	open map[uint16]bool
}

func makeMarker() uint32 { return (1 + rand.Uint32N(1<<31-1)) << 1 }

func (p *proof) setMarker(marker uint32) {
	p.echo.marker, p.nonce = marker, fmt.Appendf(nil, "%08x", marker>>1)
}

// continueEcho goes on with the proof of an earlier connection.
func (p *proof) continueEcho(marker uint32) {
	p.setMarker(marker)
	p.needsMarker, p.resendsLate, p.echo.inherited = true, true, true
	p.enter(echoing)
}

// forgetMarker is for a place from which this connection takes messages.
func (t *transfer) forgetMarker(l fsm.LeftPlace) {
	if l.Marker != 0 {
		t.carrier.ledger.Note(fsm.SessionChange{Owner: t.arrival.Owner, Left: l.Place, Outcome: fsm.CarryStarted}, nil)
	}
}

// needsAnother counts an echo, and reports whether it was the first of two.
func (e *echo) needsAnother() bool {
	isFirst := e.inherited && e.marker&echoedOnce == 0
	e.marker |= echoedOnce
	return isFirst
}

// noteMessage sees each message that the device is to get. NATS speaks only MQTT 3.1.1.
func (p *proof) noteMessage(in piece) {
	if in.kind != mqtt.PUBLISH || in.id == 0 || p.source.t.connect.Version != mqtt.V311 {
		return
	}
	if p.echo.open == nil {
		p.echo.open = map[uint16]bool{}
	}
	p.echo.open[in.id] = p.resendsLate && p.echo.rested && in.qos == 1 && !isResent(in) && !p.source.t.isOwnMessage(in)
}

// noteMissed sees a message that comes after the DISCONNECT. NATS will resend it later than the marker.
func (e *echo) noteMissed(in piece) {
	if head, _ := mqtt.ParsePublishHead(in.data); isResent(in) && !isMarker(head.Topic) {
		e.passedOn = 0
	}
}

// isOwnMessage reports whether a PUBLISH is on one of the device's topics.
func (t *transfer) isOwnMessage(p piece) bool {
	head, _ := mqtt.ParsePublishHead(p.data)
	return t.isOwnTopic(string(head.Topic))
}

// continueWithoutDevice acknowledges the spare messages of a device that has left, unless it needs another one. It
// reports whether the source must leave now, and pass its marker on.
func (s *source) continueWithoutDevice() (passesOn bool) {
	p, e := &s.proof, &s.proof.echo
	if !p.resendsLate || p.stage < echoing || len(e.open) > maxSpare || !s.link.in.atBoundary() || s.link.err != nil {
		return false
	}
	for _, isSpare := range e.open {
		if !isSpare {
			return false
		}
	}
	for id := range e.open {
		s.passAck(mqtt.AppendAck(nil, mqtt.PUBACK, id))
	}
	s.feed.discard()
	s.t.layer.abandonIDs(&s.feed)
	if p.stage == echoing && s != s.t.holder && s.t.carrier.tables.Topology().Features >= fsm.Level7 {
		e.passedOn = e.marker
	}
	return e.passedOn != 0
}
