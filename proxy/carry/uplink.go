package carry

import (
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// uplink is the part of a layer that handles the device's packets.
type uplink struct {
	early      []byte // sent before the CONNACK
	fromDevice splitter
	receiver   *feed  // of the device's current packet; nil: it is dropped
	toTarget   []byte // for the next write
	injected   []byte // the transfer's own packets, which wait for the end of the device's current one
	heard      bool   // the device has sent something other than a DISCONNECT since its CONNACK
	closeDue   bool   // the device has ended its stream
	left       bool   // the target has been sent a DISCONNECT, or the end of the stream

	subscribed time.Time // when the device last sent a SUBSCRIBE

	pings, pongs int             // PINGREQs to the target, and its answers
	checkPings   []int           // those of a crossingCheck that have no answer yet
	published    map[uint16]bool // QoS 2 messages of this connection that the device has yet to release
	releases     map[uint16]bool // PUBRELs for messages of an earlier connection that the sources have yet to answer
}

// Write implements event.Stream. Read reports a broken connection.
func (l *layer) Write(p []byte) error {
	l.early = append(l.early, p...)
	if l.connack == nil || len(l.early) > maxQueuedBytes {
		l.passEarly()
	}
	l.t.advance()
	return nil
}

// CloseWrite implements event.Stream.
func (l *layer) CloseWrite() {
	l.closeDue = true
	l.flush()
}

// HalfCloses implements event.Stream.
func (l *layer) HalfCloses() bool { return true }

func (l *layer) passEarly() {
	if l.fromDevice.split(l.early, l.routeFromDevice) != nil {
		l.closeDue = true // as the broker would, for bytes that are not MQTT
	}
	l.early = nil
}

func (l *layer) routeFromDevice(p piece) {
	if p.kind != 0 {
		l.receiver = &l.target
		l.heard = l.heard || p.kind != mqtt.DISCONNECT && l.connack == nil
	}
	switch p.kind {
	case mqtt.PUBACK, mqtt.PUBREC, mqtt.PUBCOMP:
		l.receiver = l.routeAck(l.t.loop.Now(), p)
	case mqtt.PUBLISH:
		if l.noteRetained(p); p.qos == 2 {
			l.published[p.id] = true
		}
	case mqtt.PUBREL:
		if !l.published[p.id] && !l.t.finished {
			l.receiver, l.releases[p.id] = nil, true
			for _, s := range l.t.sources {
				s.releaseMessage(p.id)
			}
		}
		delete(l.published, p.id)
	case mqtt.SUBSCRIBE:
		l.hidesRetained, l.subscribed = false, l.t.loop.Now()
	case mqtt.UNSUBSCRIBE:
		l.t.noteUnsubscribe(p)
	case mqtt.PINGREQ:
		l.pings++
	case mqtt.DISCONNECT:
		l.left = true
	}
	if l.receiver != nil {
		l.receiver.send(p.data)
	}
	l.inject(nil)
}

// inject sends a packet to the target between two packets of the device.
func (l *layer) inject(packet []byte) {
	if l.left {
		return
	}
	if l.injected = append(l.injected, packet...); l.fromDevice.rest == 0 {
		l.toTarget, l.injected = append(l.toTarget, l.injected...), nil
	}
}

func (l *layer) flushUplink() {
	if l.awaitsCopy() {
		return
	}
	if len(l.toTarget) > 0 {
		_ = l.lower.Write(l.toTarget) // Read returns the error again
		l.toTarget = nil
	}
	if l.closeDue && l.connack == nil {
		l.closeDue, l.left = false, true
		l.lower.CloseWrite()
	}
}

// pingTarget sends a PINGREQ and returns its number.
func (l *layer) pingTarget() int {
	l.inject(mqtt.AppendPing(nil))
	l.pings++
	return l.pings
}

// takePong reports whether a PINGRESP answers the transfer, and not the device.
func (l *layer) takePong() bool {
	l.pongs++
	if len(l.checkPings) > 0 && l.checkPings[0] == l.pongs {
		l.checkPings = l.checkPings[1:]
		return true
	}
	for _, s := range l.t.sources {
		if s.targetPing == l.pongs {
			s.separate = true
			l.t.carrier.strikes.forget(step{key: l.t.arrival.Owner.Key, place: s.place})
			return true
		}
	}
	return l.t.backlog.ping == l.pongs
}

// answerReleases completes the device's QoS 2 messages of earlier connections once the sources have had their PUBREL.
// Mosquitto forwards a message only then.
func (l *layer) answerReleases() {
	for id := range l.releases {
		if slices.ContainsFunc(l.t.sources, func(s *source) bool { return s.releases[id] }) {
			return // the answers come together, and a device must not make each event cost a full scan
		}
		delete(l.releases, id)
		if l.t.resumed {
			l.inject(mqtt.AppendAck(nil, mqtt.PUBREL, id)) // the message may be there
		} else {
			l.urgent = mqtt.AppendAck(l.urgent, mqtt.PUBCOMP, id)
		}
	}
}

// isSettled reports whether the layer holds no byte of the device and expects no answer of the target.
func (l *layer) isSettled() bool {
	return l.fromDevice.atBoundary() && len(l.t.restore.waiting) == 0 && l.t.backlog.ping <= l.pongs && len(l.checkPings) == 0 &&
		!slices.ContainsFunc(l.t.sources, func(s *source) bool { return s.targetPing > l.pongs })
}
