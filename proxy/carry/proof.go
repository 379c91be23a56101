package carry

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// markerPrefix begins the topics of markers. No filter that begins with a wildcard matches them (§4.7.2).
const markerPrefix = "$turnout/carry/"

// spacedFilter makes a filter that NATS refuses from the topic of a marker.
const spacedFilter = "%s/a b"

// Packet identifiers of the proof.
const (
	idMarkerFilter = 0xFFF0 + iota
	idSpacedFilter
	idMarker
)

const maxPingPause = 5 * time.Second

func isMarker(topic []byte) bool { return bytes.HasPrefix(topic, []byte(markerPrefix)) }

type proofStage uint8

const (
	pinging     proofStage = iota // until a round is quiet
	subscribing                   // to the marker's topic
	marking                       // until the marker returns
	echoing                       // until it returns a second time
	marked
)

// proof finds out when a source has delivered all that was queued at the switch, for which MQTT has no packet. It has
// two means:
//
//   - A round is a PINGREQ and its answer. It is quiet if it began while the broker was free to send, and brought no
//     message. That is proof where one process serves both the queue and the connection, as in EMQX and Mosquitto.
//   - A marker is a message to the session itself, which queues behind all others. RabbitMQ and NATS need it. They are
//     recognised by granting no QoS 2. It follows a quiet round, because it could push a message out of a full queue.
//
// NATS resends unacknowledged messages after a wait that its operator chooses. So the proof leaves the marker
// unacknowledged there: when it comes again, all earlier messages have come again too (echo.go).
//
// A group topic can keep a session busy for ever. Its messages reach the target too, so the source is ignored once the
// proof is sealed.
type proof struct {
	source   *source
	stage    proofStage
	since    time.Time // of the stage
	caughtUp bool      // a round was quiet, be it before the switch
	drained  bool      // newer messages need not wait any longer
	sealed   bool      // further messages are not delivered

	pingPause   time.Duration // keeps the connection alive
	pinged      time.Time     // when the last round began
	awaited     bool          // its answer is due
	quiet       bool          // so far
	counts      bool          // it began after the switch
	lastMessage time.Time
	freed       bool // the broker has been sent an acknowledgement since then, so its window has room
	owed        int  // acknowledgements for the messages that were open when it was drained

	topic, nonce []byte
	needsMarker  bool
	resendsLate  bool // the broker may be NATS
	refused      bool // it has refused the marker's filter
	ignored      bool // a message has come since the seal
	stall        stall
	echo         echo
}

func (p *proof) begin(keepAlive uint16) {
	now := p.source.t.loop.Now()
	p.since, p.pinged, p.lastMessage, p.pingPause = now, now, now, maxPingPause
	if keepAlive > 0 {
		p.pingPause = min(maxPingPause, time.Duration(keepAlive)*time.Second/2)
	}
}

func (p *proof) enter(stage proofStage) { p.stage, p.since = stage, p.source.t.loop.Now() }

func (p *proof) noteDrained() {
	if !p.drained {
		p.drained, p.owed = true, p.source.feed.open
	}
}

func (p *proof) noteAck(ack []byte) {
	if kind := mqtt.TypeOf(ack[0]); kind == mqtt.PUBACK || kind == mqtt.PUBCOMP {
		id, _ := mqtt.ParseAck(ack)
		delete(p.echo.open, id)
		p.freed, p.owed = true, p.owed-1
	}
}

// takePacket sees every packet of the source, and reports whether it is kept from the device.
func (p *proof) takePacket(in piece) bool {
	if p.sealed && (in.kind == mqtt.PUBLISH || in.kind == 0) {
		p.ignored = true
		return true
	}
	if in.kind == mqtt.PUBLISH || in.kind == mqtt.PUBREL || in.kind == 0 {
		p.quiet, p.freed, p.lastMessage = false, false, p.source.t.loop.Now()
	}
	switch {
	case in.more:
		return false
	case in.kind == mqtt.PINGRESP:
		p.awaited, p.caughtUp = false, p.caughtUp || p.quiet
		p.stall.endRound(p.quiet)
		p.echo.rested = p.echo.rested || p.quiet && p.stage >= echoing
	case in.kind == mqtt.SUBACK:
		p.takeSuback(in.data)
	case in.kind == mqtt.PUBLISH:
		isMarker := p.takeMarker(in)
		p.stall.lastID = cmp.Or(in.id, p.stall.lastID)
		return isMarker
	default:
		return false
	}
	return true
}

// takeMarker reports whether a message is a marker.
func (p *proof) takeMarker(in piece) bool {
	head, _ := mqtt.ParsePublishHead(in.data)
	if !isMarker(head.Topic) || in.qos == 2 {
		return false
	}
	// A marker with QoS 0 may overtake the queue, and one with another nonce is from an earlier attempt.
	if in.qos == 0 {
		return true
	}
	if p.nonce != nil && bytes.HasSuffix(head.Payload, p.nonce) {
		if p.stage == marking && p.resendsLate {
			p.enter(echoing)
			return true
		}
		if p.stage == echoing && p.echo.needsAnother() {
			return true
		}
		p.stall.noteMarker(in.id)
		p.enter(marked)
	}
	p.source.passAck(mqtt.AppendAck(nil, mqtt.PUBACK, in.id))
	return true
}

func (p *proof) takeSuback(packet []byte) {
	s := p.source
	id, codes, ok := mqtt.ParseFilterCodes(packet, s.t.connect.Version)
	refused := !ok || len(codes) != 1 || codes[0] >= firstRefusal
	switch {
	case id == idSpacedFilter:
		p.resendsLate = refused
	case id != idMarkerFilter || p.stage != subscribing:
	case refused:
		p.refused = true
		p.enter(marking)
	default:
		p.setMarker(makeMarker())
		p.needsMarker = codes[0] < 2 || p.resendsLate
		p.stall.possible = !p.needsMarker && s.t.connect.Version != mqtt.V5
		marker := mqtt.Publish{Topic: p.topic, Payload: p.nonce, QoS: 1, ID: idMarker}
		s.link.send(mqtt.AppendPublish(nil, s.t.connect.Version, marker))
		p.quiet = false
		p.enter(marking)
	}
}

// advance sends the packets that are due.
func (p *proof) advance() {
	s, t, waits := p.source, p.source.t, &p.source.t.carrier.timing
	if p.refused && p.resendsLate { // access rules refuse both filters at any broker
		speaksV5, _ := s.askDialect()
		p.resendsLate = !speaksV5
	}
	if p.awaited {
		return
	}
	ready := p.isBrokerFree()
	switch {
	case ready && p.needsRound(), t.hasPassed(p.pingPause, p.pinged):
		p.awaited, p.quiet, p.counts, p.pinged = true, ready, t.isSwitched(), t.loop.Now()
		if ready && p.stall.possible {
			p.nudgeBroker()
		}
		s.link.send(mqtt.AppendPing(nil))
	case !ready || !p.isQuiet() || p.stall.possible:
	case p.stage == pinging && s.link.cluster.Spec.Driver == fsm.DriverEMQX:
		// EMQX needs no marker, and can be set to disconnect a client that tries a forbidden topic.
		p.enter(marking)
	case p.stage == pinging && (t.hasPassed(waits.pause, p.lastMessage) || t.hasPassed(t.limitCalmWait(), p.since) || s != t.holder):
		p.subscribeToMarker()
	case p.stage == marking && !p.needsMarker:
		p.noteDrained()
	}
	if p.stage >= echoing && len(s.feed.queue) == 0 && !p.stall.possible {
		p.noteDrained()
	}
	p.sealed = p.sealed || p.isConclusive()
}

// isBrokerFree reports whether the broker would send a message if it had one. Usually all must be acknowledged. Under
// steady traffic that may never be so, and room for one message is enough.
func (p *proof) isBrokerFree() bool {
	s, t := p.source, p.source.t
	if len(s.feed.queue) > 0 || !s.link.in.atBoundary() {
		return false
	}
	return s.feed.open == 0 || p.freed && t.hasPassed(t.limitCalmWait(), cmp.Or(t.switched, s.since))
}

func (p *proof) isQuiet() bool { return p.quiet && p.counts && !p.awaited }

// needsRound reports whether a new round could show more than the last one did.
func (p *proof) needsRound() bool {
	s, t, waits := p.source, p.source.t, &p.source.t.carrier.timing
	switch {
	case p.sealed, s.feed.open > 0 && !t.hasPassed(waits.tick, p.pinged):
		return false
	case !t.isSwitched():
		return !p.caughtUp && t.hasPassed(waits.tick, s.since) && (s != t.holder || t.hasPassed(waits.slow, t.announced))
	}
	// Without a marker, the last round must follow the silence. A frozen broker is silent too.
	return !p.isQuiet() || p.stall.possible ||
		p.stage == marking && t.hasPassed(waits.settle, p.lastMessage) && !p.followsSilence()
}

func (p *proof) subscribeToMarker() {
	s, v := p.source, p.source.t.connect.Version
	p.topic = fmt.Appendf(nil, "%s%.12x", markerPrefix, sha256.Sum256(s.t.connect.ClientID))
	if v == mqtt.V311 {
		// NATS resends unacknowledged messages late, behind the marker. It speaks only 3.1.1 and refuses spaces.
		s.link.send(mqtt.AppendSubscribe(nil, v, idSpacedFilter, fmt.Appendf(nil, spacedFilter, p.topic), 1))
	}
	s.link.send(mqtt.AppendSubscribe(nil, v, idMarkerFilter, p.topic, 2))
	p.enter(subscribing)
}

func (p *proof) followsSilence() bool {
	return p.pinged.Sub(p.lastMessage) >= p.source.t.carrier.timing.settle
}

// isSilentFor reports whether the broker has owed an answer and sent no message for d.
func (p *proof) isSilentFor(d time.Duration) bool {
	s, t := p.source, p.source.t
	if !s.feed.isIdle() || !t.hasPassed(d, p.lastMessage) || t.loop.Now().Sub(s.feed.progress) < d {
		return false
	}
	owed := p.stage == subscribing || p.stage == marking && p.needsMarker
	return p.awaited && t.hasPassed(d, p.pinged) || owed && t.hasPassed(d, p.since)
}

// isConclusive reports whether the broker has sent all that it had at the switch. The device has then also had time to
// send its PUBRELs.
func (p *proof) isConclusive() bool {
	s, t, waits := p.source, p.source.t, &p.source.t.carrier.timing
	switch {
	case !p.drained, !p.isQuiet(), !s.link.in.atBoundary(), !t.hasPassed(waits.settle, p.since):
		return false
	case p.stage == marked:
		return true
	case p.resendsLate:
		return false
	}
	// If the silence never comes, a second quiet round counts.
	return p.followsSilence() || p.pinged.Sub(p.since) >= waits.slow && p.hasDeliveredQueue()
}

// hasDeliveredQueue reports whether the device has acknowledged all up to the point at which the queue was drained, and
// that point can be trusted. It cannot at ActiveMQ, which denies sessions.
func (p *proof) hasDeliveredQueue() bool {
	s := p.source
	return p.drained && p.owed <= 0 && !p.resendsLate && (!s.denies || s.question.speaksV5)
}

// lagsBehind reports whether the proof waits in vain for another quiet round. A slow device cannot take each group
// message from two brokers, so the source must go first again.
func (p *proof) lagsBehind() bool {
	t := p.source.t
	return !p.sealed && !p.resendsLate && !p.isQuiet() && t.hasPassed(t.carrier.timing.slow, p.since)
}

// isHopeless reports whether no proof can come.
func (p *proof) isHopeless() bool { return p.refused && p.resendsLate && p.source.question.answered }

// isComplete reports whether the session may be deleted now.
func (p *proof) isComplete() bool { return p.sealed && p.source.feed.isIdle() }
