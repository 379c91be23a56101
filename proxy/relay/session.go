package relay

import (
	"cmp"
	"io"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// turnBytes is how much a session carries in one direction before others have their turn.
const turnBytes = 64 << 10

// Session is a running pair. It takes 112 bytes and is made to be a field of what its owner keeps; it must not be copied or
// moved after Start.
type Session struct {
	ends     [2]*event.Conn // the source of each direction
	owner    Owner
	tally    *Tally
	rules    *Rules
	closing  *closing // nil while both directions run
	bytes    [2]atomic.Uint64
	messages [2]atomic.Uint64
	framers  [2]mqtt.Framer
	cause    Cause // the first one counts
	phase    phase
	ended    [2]bool // the end of this direction was read
	muted    [2]bool // nothing of this direction is passed on any more
}

type phase uint8

const (
	relaying phase = iota
	placing        // an Ending waits for boundaries
	leaving        // its boundaries are reached; the node has time to close
	telling        // and then the device
	breaking       // one side broke; the other gets what came before
	over
	frozen // on its way to or from another process; see freeze.go
)

// Adopt takes over the pair, on the loop of both connections. From here on the session may be known to others: End and Bytes can be called.
func (s *Session) Adopt(p Pair) {
	s.ends = [2]*event.Conn{p.Device, p.Upstream}
	s.owner, s.tally, s.rules = p.Owner, p.Tally, p.Rules
	s.framers[FromDevice] = p.Framer
	if s.rules == nil {
		s.rules = &defaultRules
	}
}

// Start begins, in the same turn of the loop as Adopt, with what is still owed to either side, before anything that the session reads. Each
// begins at a packet boundary: right behind the CONNECT, and with the CONNACK. They are not kept.
func (s *Session) Start(toUpstream, toDevice []byte) {
	s.carry(FromDevice, toUpstream)
	s.carry(ToDevice, toDevice)
	s.ends[0].SetHandler(s)
	s.ends[1].SetHandler(s)
}

// Bytes are what was carried so far, from any goroutine.
func (s *Session) Bytes() (fromDevice, toDevice uint64) {
	return s.bytes[FromDevice].Load(), s.bytes[ToDevice].Load()
}

// Messages returns how many PUBLISH packets were carried so far, from any goroutine.
func (s *Session) Messages() (fromDevice, toDevice uint64) {
	return s.messages[FromDevice].Load(), s.messages[ToDevice].Load()
}

// Ready implements event.Handler for both connections.
func (s *Session) Ready(c *event.Conn, ev event.Events) {
	direction := FromDevice // of which c is the source
	if c == s.ends[ToDevice] {
		direction = ToDevice
	}
	if s.phase == breaking {
		s.settle()
		return
	}
	if ev&event.Readable != 0 {
		if _, broken := c.Gone(); broken && s.ended[direction] && s.phase == relaying {
			s.broke(direction, nil) // behind its end, for which nobody reads
			return
		}
		s.pump(direction)
	}
	if ev&event.Writable != 0 && s.phase < breaking {
		s.pump(1 - direction)
	}
	switch {
	case s.phase == leaving || s.phase == telling:
		s.part()
	case s.phase == relaying && s.ended[0] && s.ended[1] && s.ends[0].Held() == 0 && s.ends[1].Held() == 0:
		s.finish()
	}
}

// pump carries one direction for as long as there is something, the destination takes it, and it is this session's turn.
func (s *Session) pump(direction int) {
	from, to := s.ends[direction], s.ends[1-direction]
	filled := false // the last read filled its buffer
	var limited *throttle
	if direction == FromDevice {
		limited = s.findThrottle()
	}
	for left := turnBytes; s.phase < breaking && !s.ended[direction]; {
		if !s.muted[direction] && to.Blocked() {
			s.stalled(direction)
			return // Writable comes back here
		}
		if left <= 0 {
			from.Resume()
			return
		}
		buffer := from.Loop().Buffer()
		if filled {
			buffer = from.BulkBuffer(to)
			buffer = buffer[:min(len(buffer), left+event.BufferBytes)]
		}
		if limited != nil {
			if buffer = buffer[:min(len(buffer), limited.limitRead(s))]; len(buffer) == 0 {
				return
			}
		}
		n, err := from.Read(buffer)
		switch {
		case err == nil:
			left -= n
			filled = n == len(buffer) && (limited == nil || n >= event.BufferBytes)
			chunk := buffer[:n]
			if s.phase == relaying && from.AtEnd() && to.HalfCloses() && !s.muted[direction] {
				s.carryLast(direction, chunk)
				s.end(direction)
				return
			}
			s.take(direction, chunk)
		case err == event.ErrAgain:
			if limited != nil && s.framers[direction].AtBoundary() {
				limited.backlogged = false
			}
			return
		case err == io.EOF:
			s.end(direction)
			return
		default:
			s.broke(direction, err)
			return
		}
	}
}

// take passes a chunk on, and what an Ending has for its destination once it reaches a boundary.
func (s *Session) take(direction int, chunk []byte) {
	if s.muted[direction] {
		return
	}
	if s.phase == placing && s.closing.waits[direction] {
		s.takeToBoundary(direction, chunk)
		return
	}
	s.carry(direction, chunk)
}

// carry sends a chunk and counts it. A destination that is broken is found by reading from it, which comes next.
func (s *Session) carry(direction int, chunk []byte) {
	to := s.ends[1-direction]
	switch {
	case len(chunk) == 0:
	case direction == ToDevice && to.HasRecords():
		f := s.framers[direction]
		s.send(direction, chunk, func(chunk []byte) error { return writePackets(to, f, chunk) })
	default:
		s.send(direction, chunk, to.Write)
	}
}

// carryLast is carry with the end behind the chunk, if that is passed on at once.
func (s *Session) carryLast(direction int, chunk []byte) {
	if to := s.ends[1-direction]; to.HasRecords() {
		s.carry(direction, chunk)
		to.CloseWrite()
		return
	}
	s.send(direction, chunk, func(chunk []byte) error {
		if direction == FromDevice && s.disconnected() {
			return s.ends[ToDevice].Write(chunk) // the node closes first
		}
		return s.ends[1-direction].WriteLast(chunk)
	})
}

func (s *Session) send(direction int, chunk []byte, write func([]byte) error) {
	if n := s.tally.feed(s.loop().Index(), direction, &s.framers[direction], chunk); n > 0 {
		s.messages[direction].Add(n)
	}
	if write(chunk) == nil {
		s.bytes[direction].Store(s.bytes[direction].Load() + uint64(len(chunk))) // the loop alone writes it
	}
}

// stalled bounds the session if the source of a direction is gone while the destination takes nothing: the end cannot be
// read for as long as that is so.
func (s *Session) stalled(direction int) {
	if s.phase != relaying {
		return
	}
	switch ended, broken := s.ends[direction].Gone(); {
	case broken:
		s.expire(resetCause(direction))
		s.reportClosed(direction, resetCause(direction))
	case ended:
		s.expire(endCause(direction))
		s.reportClosed(direction, endCause(direction))
	}
}

// reportClosed tells the owner that the source of a direction has closed, if that is the node.
func (s *Session) reportClosed(direction int, c Cause) {
	if w, ok := s.owner.(NodeWatcher); ok && direction == ToDevice {
		w.NodeClosed(cmp.Or(s.cause, c))
	}
}

// end takes in that the source of a direction has ended its stream, and passes it on.
func (s *Session) end(direction int) {
	s.ended[direction] = true
	from, to := s.ends[direction], s.ends[1-direction]
	switch s.phase {
	case placing:
		s.missed(direction)
		return
	case leaving, telling:
		s.part()
		return
	}
	if s.cause == 0 {
		s.cause = endCause(direction)
		if s.disconnected() {
			s.cause = CauseDeviceEnd // the node only answers that
		}
	}
	if s.ended[1-direction] && to.Held() == 0 && from.Held() == 0 && to.HalfCloses() {
		s.finish() // Close ends the stream as well
		return
	}
	s.reportClosed(direction, s.cause)
	if !from.HalfCloses() {
		s.muted[1-direction] = true // it takes nothing any more
	}
	if direction == FromDevice && s.disconnected() && !s.ended[ToDevice] {
		s.awaitNode()
		return
	}
	if !s.muted[direction] {
		to.CloseWrite()
	}
	if to.HalfCloses() {
		s.linger(s.rules.Linger)
	} else {
		s.linger(s.rules.BrokenWait) // it has no more than its own end to say
	}
}

// broke takes in that the connection at the source of a direction has broken.
func (s *Session) broke(direction int, err error) {
	s.ended[direction] = true
	switch s.phase {
	case placing: // nothing comes from it, and nothing reaches it
		s.missed(direction)
		if s.phase == placing {
			s.missed(1 - direction)
		}
		return
	case leaving, telling:
		s.part()
		return
	}
	if s.cause == 0 {
		s.cause = resetCause(direction)
	} else {
		err = nil
	}
	if direction == FromDevice && s.disconnected() {
		s.vanished(err)
		return
	}
	s.reportClosed(direction, s.cause)
	s.ends[direction].Close()
	s.ends[1-direction].Flush()
	s.phase = breaking
	s.closing = s.timer(s.settle)
	s.closing.err = err
	s.closing.until = s.loop().Now().Add(s.rules.BrokenWait)
	s.closing.last = s.loop().Now().Add(max(s.rules.Linger, s.rules.BrokenWait))
	s.settle()
}

// settleEvery is how often a side is asked for what it has not acknowledged; there is no event for it.
const settleEvery = 10 * time.Millisecond

// settle resets the side that is left once its peer has everything, or when that takes too long: BrokenWait without an acknowledgement, Linger in all.
func (s *Session) settle() {
	if s.phase != breaking {
		return
	}
	for _, c := range s.ends {
		_, broken := c.Gone()
		now, unsent := s.loop().Now(), c.Unsent()
		if unsent > 0 && unsent < s.closing.unsent {
			if s.closing.until = now.Add(s.rules.BrokenWait); s.closing.until.After(s.closing.last) {
				s.closing.until = s.closing.last
			}
		}
		if unsent > 0 && !broken && now.Before(s.closing.until) {
			s.closing.unsent = unsent
			if !s.closing.timer.Armed() {
				s.loop().Arm(&s.closing.timer, now.Add(settleEvery))
			}
			return
		}
	}
	s.ends[0].Abort()
	s.ends[1].Abort()
	s.finish()
}

// finish closes both connections and accounts for the session.
func (s *Session) finish() {
	if s.phase == over {
		return
	}
	s.phase = over
	s.endPause()
	if s.closing != nil {
		s.loop().Disarm(&s.closing.timer)
	}
	st := Stats{Cause: s.cause}
	st.FromDevice, st.ToDevice = s.Bytes()
	if c := s.closing; c != nil {
		st.Err, st.Boundary = c.err, c.any && !c.missed
	}
	kept := s.closing != nil && s.closing.kept
	s.closing = nil
	s.ends[0].Close()
	switch {
	case kept:
	case s.ended[ToDevice] && s.disconnected():
		s.ends[1].Retire() // the node has closed on the DISCONNECT
	default:
		s.ends[1].Close()
	}
	s.owner.SessionEnded(s, st)
}

// Cause returns why the session is ending, 0 while it is not. On the loop only.
func (s *Session) Cause() Cause { return s.cause }

// Loop is the loop of both connections.
func (s *Session) Loop() *event.Loop { return s.ends[0].Loop() }

// IsLoopBehind reports whether the session has a loop, and that has a backlog of posted work.
func (s *Session) IsLoopBehind() bool { return s.ends[0] != nil && s.loop().IsBehind() }

// DeviceLeft tells whether the device has sent a DISCONNECT or ended its stream, be the end read or not. A device with a backlog may have. On the loop only.
func (s *Session) DeviceLeft() bool {
	if s.phase == frozen {
		return s.disconnected()
	}
	return s.phase != relaying || s.ended[FromDevice] || s.disconnected() || s.ends[FromDevice].PeerEnded() || s.mayHideEnd()
}

func (s *Session) loop() *event.Loop { return s.ends[0].Loop() }
