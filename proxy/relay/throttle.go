package relay

import (
	"math"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// Limiter decides how much a device may send. The session calls it on its loop.
type Limiter interface {
	// Spend counts what the device has sent. delayed says that the session had held it back.
	Spend(now time.Time, messages, bytes uint64, delayed bool)
	// Allow returns how much the device may send now, or else a positive time to wait.
	Allow(now time.Time) (messages, bytes int, wait time.Duration)
}

const (
	minPause = 20 * time.Millisecond // lets several messages share a system call
	maxPause = 15 * time.Second      // also for a device without a keep alive
	// smallPublish is how many bytes are read for each allowed message. So the session needs no buffer for the excess.
	smallPublish = 8
	// Control packets up to maxControlBytes pass an empty bucket, in at most controlReads reads per second.
	maxControlBytes = 64
	controlReads    = 3000
	// flushTime is how long a session reads its backlog at full speed before the gateway or a reconnect ends it.
	flushTime = 500 * time.Millisecond
)

var pingResponse = []byte{byte(mqtt.PINGRESP) << 4, 0}

// throttle slows a device down by not reading it. The backlog stays in the kernel and in the device.
//
// Two rules keep the session alive. The broker gets a whole packet in each third of the keep alive, whatever the limiter
// says. And the device gets a PINGRESP as often, because its PINGREQ is stuck behind its backlog.
type throttle struct {
	limiter Limiter
	timer   event.Timer // armed during a pause

	messages, bytes uint64 // counters of the session that the limiter has been told

	longestPause time.Duration
	packetDue    time.Time // when the broker needs the next whole packet
	pingDue      time.Time // valid while backlogged
	liftedUntil  time.Time // zero if the limits were never lifted

	controlSecond int64 // Unix time in which controlLeft counts
	controlLeft   int32
	pings         bool // the device has a keep alive
	backlogged    bool // the session has paused, and has not read everything since
}

// SetLimiter replaces the limiter of a session that has a tally; nil removes it. Like a mirror it lives in a private copy
// of the tally, so sessions without limits need no field for it. On the loop only.
func (s *Session) SetLimiter(l Limiter, keepAlive time.Duration) {
	t := s.findThrottle()
	if t == nil && l == nil {
		return
	}
	s.endPause()
	own := *s.tally
	switch s.tally = &own; {
	case l == nil:
		own.throttle = nil
	case t != nil:
		t.limiter = l
	default:
		t = &throttle{limiter: l, longestPause: maxPause, pings: keepAlive > 0}
		if t.pings {
			t.longestPause = min(maxPause, keepAlive/3)
		}
		t.messages, t.bytes = s.messages[FromDevice].Load(), s.bytes[FromDevice].Load()
		t.packetDue, t.timer.Fire = s.loop().Now().Add(t.longestPause), s.ends[FromDevice].Resume
		own.throttle = t
	}
}

// Limiter brings the session's limiter up to date and returns it, nil for none. On the loop only.
func (s *Session) Limiter() Limiter {
	t := s.findThrottle()
	if t == nil {
		return nil
	}
	t.chargeLimiter(s, s.loop().Now())
	return t.limiter
}

func (s *Session) findThrottle() *throttle {
	if s.tally == nil {
		return nil
	}
	return s.tally.throttle
}

func (t *throttle) chargeLimiter(s *Session, now time.Time) {
	messages, bytes := s.messages[FromDevice].Load(), s.bytes[FromDevice].Load()
	if bytes == t.bytes {
		return
	}
	if messages > t.messages || s.framers[FromDevice].AtBoundary() {
		t.packetDue = now.Add(t.longestPause)
	}
	t.limiter.Spend(now, messages-t.messages, bytes-t.bytes, t.backlogged)
	t.messages, t.bytes = messages, bytes
}

// limitRead returns how many bytes the session may read from the device. After 0, the timer resumes it.
func (t *throttle) limitRead(s *Session) int {
	now, framer := s.loop().Now(), &s.framers[FromDevice]
	t.chargeLimiter(s, now)
	_, broken := s.ends[FromDevice].Gone()
	switch {
	case broken, s.closing != nil, framer.Broken(), now.Before(t.liftedUntil):
		return math.MaxInt
	case t.timer.Armed():
		return 0
	}
	typ, rest := framer.Pending()
	messages, bytes, wait := t.limiter.Allow(now)
	switch {
	case wait <= 0:
		return min(bytes, rest+min(messages, turnBytes)*smallPublish)
	case framer.AtBoundary():
		return 1 // shows whether a packet waits, and its type
	case !now.Before(t.packetDue), typ != mqtt.PUBLISH && rest <= maxControlBytes && t.allowControl(now):
		return max(rest, 1)
	}
	if !t.backlogged {
		t.backlogged, t.pingDue = true, now.Add(t.longestPause)
	}
	t.answerPing(s, now)
	s.loop().Arm(&t.timer, now.Add(min(max(wait, minPause), t.packetDue.Sub(now))))
	return 0
}

func (t *throttle) allowControl(now time.Time) bool {
	if now.Unix() != t.controlSecond {
		t.controlSecond, t.controlLeft = now.Unix(), controlReads
	}
	t.controlLeft--
	return t.controlLeft >= 0
}

func (t *throttle) answerPing(s *Session, now time.Time) {
	device := s.ends[FromDevice]
	ended, _ := device.Gone()
	if t.pings && !now.Before(t.pingDue) && !ended && !device.Blocked() && s.framers[ToDevice].AtBoundary() {
		t.pingDue = now.Add(t.longestPause)
		s.mirrorEnding(ToDevice, pingResponse)
		_ = device.Write(pingResponse) // reading returns the error again
	}
}

// endPause reads the device again, if it is still connected.
func (s *Session) endPause() {
	if t := s.findThrottle(); t != nil && t.timer.Armed() {
		s.loop().Disarm(&t.timer)
		s.ends[FromDevice].Resume()
	}
}

// liftLimits lets a backlog reach the broker before the session ends. It reports whether there is one.
func (s *Session) liftLimits() bool {
	t := s.findThrottle()
	if t == nil || s.phase != relaying {
		return false
	}
	t.liftedUntil = s.loop().Now().Add(flushTime)
	s.endPause()
	return t.backlogged
}

// mayHideEnd reports whether the end of the device's stream may be stuck behind a backlog. It says so only until the
// limits were lifted once, or anybody could lift them again and again with a CONNECT in the device's name.
func (s *Session) mayHideEnd() bool {
	t := s.findThrottle()
	return t != nil && t.backlogged && t.liftedUntil.IsZero()
}

// flushFirst begins an Ending once the backlog has had its time.
func (s *Session) flushFirst(e Ending) {
	if !s.liftLimits() {
		s.askFirst(e)
		return
	}
	s.loop().Arm(&event.Timer{Fire: func() {
		s.liftLimits()
		s.askFirst(e)
	}}, s.loop().Now().Add(flushTime))
}
