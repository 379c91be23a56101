package relay

import (
	"time"

	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// closing is what a session has once it has begun to end.
type closing struct {
	timer event.Timer
	until time.Time // bound of the phase

	// After a break.
	unsent int       // bytes that the other side had not acknowledged when it was last asked
	last   time.Time // until moves no further
	err    error     // Stats.Err

	// While lingering.
	stuck   bool   // nothing has been passed on as an end: progress moves the bound
	carried uint64 // bytes of both directions when the timer was set

	// After the device's DISCONNECT.
	patient bool // the node has until then to close first
	late    bool // Owner.NodeLate was called
	alone   bool // the device's connection broke: nobody is left for what the node sends

	// Of an Ending.
	ending Ending
	waits  [2]bool // this direction has not come to the boundary for its packet yet
	open   [2]bool // this end has got its packet and may take its time
	due    bool    // the device has all that comes before its packet, and gets that once the node has ended
	missed bool    // a packet found no boundary, or was not taken
	kept   bool    // the node's connection belongs to the owner; see nodeKeeper
	any    bool    // a packet found one
}

func (s *Session) timer(fire func()) *closing {
	c := s.closing
	if c == nil {
		c = &closing{}
	} else {
		s.loop().Disarm(&c.timer)
	}
	c.timer.Fire = fire
	return c
}

// linger bounds what is left of a session after one direction has ended.
func (s *Session) linger(after time.Duration) {
	if s.closing != nil && !s.closing.stuck {
		return // the first bound counts
	}
	s.closing = s.timer(s.finish)
	s.closing.stuck = false
	s.loop().Arm(&s.closing.timer, s.loop().Now().Add(after))
}

// expire bounds a session whose one side is gone while the other takes nothing.
func (s *Session) expire(c Cause) {
	if s.closing != nil {
		return
	}
	s.closing = s.timer(func() { s.expired(c) })
	s.closing.stuck = true
	s.watch()
}

func (s *Session) watch() {
	s.closing.carried = s.progress()
	s.loop().Arm(&s.closing.timer, s.loop().Now().Add(s.rules.Linger))
}

// progress is a number that changes whenever bytes are carried or taken.
func (s *Session) progress() uint64 {
	from, to := s.Bytes()
	return from + to - uint64(s.ends[0].Held()) - uint64(s.ends[1].Held())
}

func (s *Session) expired(c Cause) {
	if s.progress() != s.closing.carried {
		s.watch()
		return
	}
	if s.cause == 0 {
		s.cause = c
	}
	s.finish()
}

// End ends the session, from any goroutine and without waiting. The first ending counts, also among those that the sides
// make; but an ordinary end that is still lingering is cut short.
func (s *Session) End(e Ending) {
	s.loop().Post(func() { s.flushFirst(e) }) // a closed loop has closed the connections
}

// place begins an Ending on the loop.
func (s *Session) place(e Ending) {
	if s.phase != relaying {
		return
	}
	if s.cause == 0 {
		s.cause = e.Cause
	}
	s.closing = s.timer(s.boundaryTimeout)
	c := s.closing
	c.ending, c.stuck = e, false
	s.phase = placing
	s.endPause()
	s.loop().Arm(&c.timer, s.loop().Now().Add(s.rules.Boundary))
	c.patient = false
	c.waits = [2]bool{len(e.ToUpstream) > 0, len(e.ToDevice) > 0}
	if s.disconnected() { // neither side needs a packet, and the node has time to read that of the device
		c.waits, c.open[ToDevice], c.any = [2]bool{}, true, true
	}
	s.try(ToDevice)
	s.try(FromDevice)
	s.leaveIfPlaced()
}

// try places the packet of a direction if its time has come. That of the broker node waits for the device's: a node closes on its DISCONNECT, and
// would cut short what the device is in the middle of.
func (s *Session) try(direction int) {
	switch f := &s.framers[direction]; {
	case s.phase != placing || !s.closing.waits[direction]:
	case s.muted[direction] || s.ended[direction] || f.Broken(): // behind an end nothing can be sent
		s.missed(direction)
	case direction == FromDevice && s.closing.waits[ToDevice]:
	case f.AtBoundary():
		s.put(direction)
	}
}

// takeToBoundary carries a chunk up to the first boundary in it, and the packet there. What comes behind is dropped.
func (s *Session) takeToBoundary(direction int, chunk []byte) {
	if direction == FromDevice && s.closing.waits[ToDevice] {
		s.carry(direction, chunk)
		s.try(direction) // in case it has proved not to be MQTT
		return
	}
	ahead, uncounted := s.framers[direction], mqtt.Counts{}
	for i := range chunk {
		if ahead.Feed(chunk[i:i+1], &uncounted) {
			s.carry(direction, chunk[:i+1])
			s.put(direction)
			s.leaveIfPlaced()
			return
		}
	}
	s.carry(direction, chunk)
	if ahead.Broken() {
		s.missed(direction)
	}
}

// put ends a direction at a boundary. The node gets its packet there; the device later, see tell.
func (s *Session) put(direction int) {
	c := s.closing
	c.waits[direction], s.muted[direction] = false, true
	if direction == ToDevice {
		c.due = true
		s.try(FromDevice)
		return
	}
	c.any = true
	s.mirrorEnding(FromDevice, c.ending.ToUpstream)
	c.open[ToDevice] = s.ends[ToDevice].Write(c.ending.ToUpstream) == nil
}

// missed gives up a packet that waits for a boundary.
func (s *Session) missed(direction int) {
	if c := s.closing; c.waits[direction] {
		c.waits[direction], c.missed = false, true
		s.try(FromDevice)
		s.leaveIfPlaced()
	}
}

// boundaryTimeout gives up the device's packet first: the node's may find its boundary then.
func (s *Session) boundaryTimeout() {
	s.missed(ToDevice)
	if s.phase == placing {
		s.missed(FromDevice)
	}
}

// leaveIfPlaced ends the node's side: at once if it got no packet, else it has time to close. The device's side comes behind it.
func (s *Session) leaveIfPlaced() {
	c := s.closing
	if s.phase != placing || c.waits[0] || c.waits[1] {
		return
	}
	s.phase = leaving
	s.muted = [2]bool{true, true}
	if !c.open[ToDevice] {
		s.tell()
		return
	}
	first := min(s.rules.NodeWait, s.rules.ClosingWait/2)
	s.closing = s.timer(func() { s.endNode(s.rules.ClosingWait - first) })
	s.loop().Arm(&c.timer, s.loop().Now().Add(first))
	s.part()
}

// endNode ends the stream to a node that has not closed on its DISCONNECT.
func (s *Session) endNode(left time.Duration) {
	s.closing = s.timer(s.tell)
	s.loop().Arm(&s.closing.timer, s.loop().Now().Add(left))
	s.ends[ToDevice].CloseWrite()
	s.part()
}

// tell ends the device's side. A device that is back at the same node, through another gateway, before the node has read its DISCONNECT would take
// the old session over, and the node would publish the will: so the device learns of the end when the node has ended, or has taken too long.
func (s *Session) tell() {
	c := s.closing
	if c.kept = s.leaveNodeToOwner(); !c.kept {
		s.shut(ToDevice)
	}
	s.phase = telling
	if c.due {
		c.any = true
		s.mirrorEnding(ToDevice, c.ending.ToDevice)
		c.open[FromDevice] = s.ends[FromDevice].Write(c.ending.ToDevice) == nil
	}
	if !c.open[FromDevice] {
		s.finish()
		return
	}
	s.closing = s.timer(s.leave)
	s.loop().Arm(&c.timer, s.loop().Now().Add(s.rules.ClosingWait))
	s.ends[FromDevice].CloseWrite()
	s.part()
}

// SlowNode is a node that has not closed on its DISCONNECT by the end of the session.
type SlowNode struct{ Conn *event.Conn }

// nodeKeeper is an Owner that can wait for a slow node after the session. If that node wrote to a closed socket, it would get
// a reset before it has read the DISCONNECT, and publish the will.
type nodeKeeper interface {
	// KeepNode reports whether it has taken the connection over.
	KeepNode(SlowNode) bool
}

// leaveNodeToOwner reports whether the node has yet to close on its DISCONNECT, and the owner waits for that.
func (s *Session) leaveNodeToOwner() bool {
	keeper, ok := s.owner.(nodeKeeper)
	node := s.ends[ToDevice]
	if !ok || !s.closing.open[ToDevice] || s.ended[ToDevice] || node.Held() > 0 || !keeper.KeepNode(SlowNode{node}) {
		return false
	}
	s.ended[ToDevice] = true
	return true
}

// part waits until the side whose turn it is has taken its packet and has ended its stream.
func (s *Session) part() {
	e := ToDevice
	if s.phase == telling {
		e = FromDevice
	}
	if _, broken := s.ends[e].Gone(); !broken && !(s.ended[e] && s.ends[e].Held() == 0) {
		return
	}
	if s.phase == telling {
		s.leave()
		return
	}
	s.tell()
}

// leave is the end of the device's side, and with it of the session.
func (s *Session) leave() {
	s.shut(FromDevice)
	s.finish()
}

// shut closes a side. What it has not taken of its packet by now it never gets.
func (s *Session) shut(end int) {
	if s.closing.open[end] && s.ends[end].Held() > 0 {
		s.closing.missed = true
	}
	s.ends[end].Close()
}
