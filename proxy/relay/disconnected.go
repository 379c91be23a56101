package relay

import (
	"time"

	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// Who closes a TCP connection first keeps its port for a minute (TIME_WAIT, RFC 9293 §3.6.1). Towards the nodes these are the source ports of the gateway,
// and there are only some 28 000 for each node. So after a DISCONNECT the node closes first, as the standard has it (3.1.1 §3.14.4, 5.0 §3.14.4).

// nodeLateAfter is the part of Rules.NodeWait after which a node is late.
const nodeLateAfter = 10

// hurryTime is what is left to a node whose end somebody waits for.
const hurryTime = 100 * time.Millisecond

// disconnected tells whether the last thing that the device sent was a DISCONNECT.
func (s *Session) disconnected() bool { return s.framers[FromDevice].Last() == mqtt.DISCONNECT }

// awaitNode leaves it to the node to close, once the device has left. What the node still sends goes to the device.
func (s *Session) awaitNode() {
	if s.closing != nil && s.closing.patient {
		return
	}
	s.closing = s.timer(s.nodeStays)
	now := s.loop().Now()
	s.closing.patient, s.closing.stuck, s.closing.until = true, false, now.Add(s.rules.NodeWait)
	s.loop().Arm(&s.closing.timer, now.Add(s.rules.NodeWait/nodeLateAfter))
}

// nodeStays ends the stream to a node that does not close by itself.
func (s *Session) nodeStays() {
	c := s.closing
	if !c.late {
		c.late = true
		s.owner.NodeLate(s)
	}
	if now := s.loop().Now(); now.Before(c.until) {
		s.loop().Arm(&c.timer, c.until)
		return
	}
	c.patient = false
	s.ends[ToDevice].CloseWrite()
	after := s.rules.Linger
	if c.alone {
		after = s.rules.BrokenWait
	}
	s.closing = s.timer(s.finish)
	s.loop().Arm(&c.timer, s.loop().Now().Add(after))
}

// Hurry shortens the time that the node has to close after the device's DISCONNECT, because somebody waits for the end of the session. On the loop only.
func (s *Session) Hurry() {
	s.liftLimits()
	if s.phase != relaying || !s.disconnected() || s.ended[ToDevice] {
		return
	}
	if s.closing == nil {
		s.awaitNode() // the end of the device's stream is on its way
	}
	if c := s.closing; c.patient {
		if soon := s.loop().Now().Add(hurryTime); soon.Before(c.until) {
			c.until = soon
			s.loop().Arm(&c.timer, soon)
		}
	}
}

// vanished takes in that the connection of a device broke behind its DISCONNECT. The node is not reset: that could overtake the DISCONNECT, and the node
// would publish the will.
func (s *Session) vanished(err error) {
	s.ends[FromDevice].Close()
	s.muted[ToDevice] = true
	if s.ended[ToDevice] {
		s.finish()
		return
	}
	s.awaitNode()
	s.closing.alone = true
	if s.closing.err == nil {
		s.closing.err = err
	}
}

// SentDisconnect reports whether the device left with a DISCONNECT. On the loop only.
func (s *Session) SentDisconnect() bool { return s.disconnected() }

// GotDisconnect reports whether the last packet of the broker was a DISCONNECT. On the loop only.
func (s *Session) GotDisconnect() bool { return s.framers[ToDevice].Last() == mqtt.DISCONNECT }
