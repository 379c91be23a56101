package carry

import (
	"math"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

const (
	mosquittoQueue  = 1000 // its defaults
	mosquittoWindow = 20
	nudges          = mosquittoQueue / mosquittoWindow
	idFirstNudge    = idMarkerFilter - nudges
)

// stall guards a proof against a fault of Mosquitto 2.0.11. If a whole window of queued messages has expired, it drops
// them and sends nothing of the rest, so the queue looks empty and a marker overtakes it. Only MQTT 5 can ask for a
// window that holds the whole queue. With MQTT 3, each SUBSCRIBE nudges the broker on by one window. That keeps the
// order for a queue of the default length, and a sweep finds the rest of a longer one.
type stall struct {
	possible bool
	excluded bool   // the marker has directly followed the last message
	rounds   int    // since the marker was sent
	nudged   bool   // the current round began with nudges
	lastID   uint16 // of the last message
}

// noteMarker needs no nudges if the marker has the next packet identifier. Mosquitto numbers messages as it queues them.
func (s *stall) noteMarker(id uint16) {
	s.excluded = s.lastID != 0 && id == s.lastID+1
	s.possible = s.possible && !s.excluded
}

func (s *stall) endRound(quiet bool) {
	s.possible, s.nudged = s.possible && !(s.nudged && quiet), false
}

// nudgeBroker begins a round with enough nudges for a full queue. The first round only waits for the marker.
func (p *proof) nudgeBroker() {
	if p.stall.rounds++; p.stall.rounds == 1 {
		return
	}
	p.stall.nudged = true
	for i := range uint16(nudges) {
		p.source.link.send(mqtt.AppendSubscribe(nil, p.source.t.connect.Version, idFirstNudge+i, p.topic, 2))
	}
}

// sweep takes the place of the clean start that deletes the session of an MQTT 3 device. It resumes that session with
// MQTT 5 and the largest window, so the broker drops all expired messages and sends the others before its PINGRESP. If
// there are none, the DISCONNECT deletes the session. Otherwise another attempt delivers them.
type sweep struct {
	accepted bool
	found    bool
}

// needsSweep reports whether the source may be a Mosquitto that has stalled. It does so too until that is known.
func (s *source) needsSweep() bool {
	p := &s.proof
	if s.swept || p.needsMarker || p.resendsLate || p.stall.excluded || s.link.cluster.Spec.Driver == fsm.DriverEMQX {
		return false
	}
	speaksV5, known := s.askDialect()
	return speaksV5 || !known
}

func (s *source) beginSweep() {
	switch t := s.t; {
	case !s.question.answered:
	case s.eraser == nil:
		s.eraser = dialPlace(t, s.place, &s.feed, s.takeSweep)
	case s.eraser.err != nil:
		s.fail(fsm.CarryUnreachable)
	case s.eraser.ready:
		connect := t.connect
		connect.Version, connect.Properties, connect.Bridge = mqtt.V5, nil, false
		s.eraser.send(mqtt.AppendReplay(nil, mqtt.WithLargestWindow(connect), math.MaxUint32))
		s.enter(deleting)
	}
}

func (s *source) takeSweep(p piece) {
	switch t := s.t; {
	case s.state != deleting:
	case !s.sweep.accepted:
		connack, err := mqtt.ParseConnack(p.data, mqtt.V5)
		if s.sweep.accepted = err == nil && connack.Success(); !s.sweep.accepted {
			s.swept = err == nil && !connack.CannotServe() // it may deny MQTT 5 to this login, so do without
			s.fail(fsm.CarryInterrupted)
			return
		}
		s.eraser.send(mqtt.AppendPing(nil)) // VerneMQ does not answer one that arrives together with the CONNECT
	case p.kind == mqtt.PUBLISH:
		// The first connection has seen what is resent. Under group traffic, new messages may have waited for its window.
		head, _ := mqtt.ParsePublishHead(p.data)
		isNew := p.qos > 0 && !isResent(p) && !isMarker(head.Topic)
		s.sweep.found = s.sweep.found || isNew && (!s.proof.ignored || t.isOwnMessage(p))
	case p.kind != mqtt.PINGRESP:
	case s.sweep.found:
		s.leave(fsm.CarryNotEmpty)
		s.eraser.send(mqtt.ClientDisconnect(mqtt.V5))
		s.swept, s.retryAt = true, t.loop.Now()
	default:
		s.leave(s.judgeCarry())
		s.eraser.send(mqtt.AppendSessionEnd(nil))
	}
}
