package carry

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// markerPrefix begins the topics of markers. No filter that begins with a wildcard matches them (§4.7.2).
const markerPrefix = "$turnout/carry/"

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
	marked
)

// proof finds out when the queue of a source is empty, for which MQTT has no packet. It has two means:
//
//   - A round is a PINGREQ and its answer. It is quiet if it began after the switch with all messages acknowledged, and
//     brought none. That is proof where one process serves both the queue and the connection, as in EMQX and Mosquitto.
//   - A marker is a message to the session itself, which queues behind all others. RabbitMQ and NATS need it. They are
//     recognised by granting no QoS 2. It follows a quiet round, because it could push a message out of a full queue.
type proof struct {
	source  *source
	stage   proofStage
	since   time.Time // of the stage
	drained bool      // newer messages need not wait any longer

	pingPause   time.Duration // keeps the connection alive
	pinged      time.Time     // when the last round began
	awaited     bool          // its answer is due
	quiet       bool          // so far
	lastMessage time.Time

	topic, nonce []byte
	needsMarker  bool
	resendsLate  bool // the broker may be NATS
}

func (p *proof) begin(keepAlive uint16) {
	now := p.source.t.loop.Now()
	p.since, p.pinged, p.lastMessage, p.pingPause = now, now, now, maxPingPause
	if keepAlive > 0 {
		p.pingPause = min(maxPingPause, time.Duration(keepAlive)*time.Second/2)
	}
}

func (p *proof) enter(stage proofStage) { p.stage, p.since = stage, p.source.t.loop.Now() }

// takePacket sees every packet of the source, and reports whether it was meant for the proof.
func (p *proof) takePacket(in piece) bool {
	s := p.source
	if in.kind == mqtt.PUBLISH || in.kind == mqtt.PUBREL || in.kind == 0 {
		p.quiet, p.lastMessage = false, s.t.loop.Now()
	}
	switch {
	case in.more:
		return false
	case in.kind == mqtt.PINGRESP:
		p.awaited = false
	case in.kind == mqtt.SUBACK:
		p.takeSuback(in.data)
	case in.kind == mqtt.PUBLISH:
		head, _ := mqtt.ParsePublishHead(in.data)
		if !isMarker(head.Topic) || in.qos == 2 {
			return false
		}
		if in.qos == 1 {
			s.link.send(mqtt.AppendAck(nil, mqtt.PUBACK, in.id))
		}
		// A marker with QoS 0 may overtake the queue, and one with another nonce is from an earlier attempt.
		if p.stage == marking && in.qos == 1 && bytes.HasSuffix(head.Payload, p.nonce) {
			p.enter(marked)
		}
	default:
		return false
	}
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
		p.enter(marking)
	default:
		p.needsMarker, p.nonce = codes[0] < 2, []byte(rand.Text())
		marker := mqtt.Publish{Topic: p.topic, Payload: p.nonce, QoS: 1, ID: idMarker}
		s.link.send(mqtt.AppendPublish(nil, s.t.connect.Version, marker))
		p.quiet = false
		p.enter(marking)
	}
}

// advance sends the packets that are due.
func (p *proof) advance() {
	s, t := p.source, p.source.t
	waits, idle := &t.carrier.timing, t.switched && s.feed.isIdle() && s.link.in.atBoundary()
	if p.awaited {
		return
	}
	// Without a marker, the last round must follow the silence. A frozen broker is silent too.
	stale := p.stage == marking && t.hasPassed(waits.settle, p.lastMessage) && !p.followsSilence()
	switch {
	case idle && (!p.quiet || stale), t.hasPassed(p.pingPause, p.pinged):
		p.awaited, p.quiet, p.pinged = true, idle, t.loop.Now()
		s.link.send(mqtt.AppendPing(nil))
	case !idle:
	case p.stage == pinging && s.link.cluster.Spec.Driver == fsm.DriverEMQX:
		// EMQX needs no marker, and can be set to disconnect a client that tries a forbidden topic.
		p.enter(marking)
	case p.stage == pinging && (t.hasPassed(waits.pause, p.lastMessage) || t.hasPassed(waits.slow, p.since)):
		p.subscribeToMarker()
	case p.stage == marking && !p.needsMarker:
		p.drained = true
	}
	p.drained = p.drained || p.stage == marked && len(s.feed.queue) == 0
}

func (p *proof) subscribeToMarker() {
	s, v := p.source, p.source.t.connect.Version
	p.topic = fmt.Appendf(nil, "%s%.12x", markerPrefix, sha256.Sum256(s.t.connect.ClientID))
	if v == mqtt.V311 {
		// NATS resends unacknowledged messages late, behind the marker. It speaks only 3.1.1 and refuses spaces.
		s.link.send(mqtt.AppendSubscribe(nil, v, idSpacedFilter, fmt.Appendf(nil, "%s/a b", p.topic), 1))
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

// isComplete reports whether the session may be deleted now. The device has then also had time to send its PUBRELs.
func (p *proof) isComplete() bool {
	s, t := p.source, p.source.t
	switch waits := &t.carrier.timing; {
	case !p.drained, !p.quiet, p.awaited, !s.link.in.atBoundary(), !t.hasPassed(waits.settle, p.since):
		return false
	case p.resendsLate && p.pinged.Sub(s.since) < waits.redelivery:
		return false
	}
	return p.stage == marked || p.followsSilence()
}
