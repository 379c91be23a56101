package relay

import (
	"time"

	"github.com/turnout-mqtt/turnout/proxy/event"
)

const (
	maxAskPause = 160 * time.Millisecond // between two looks for a sign of life
	kernelTick  = 10 * time.Millisecond  // the kernel may tell a time that is this much too short
)

// question is an Ending that waits for a sign of life from the device. The session goes on meanwhile.
type question struct {
	session *Session
	ending  Ending
	asked   time.Time
	silence time.Duration // of the device, when it was asked
	pause   time.Duration
	timer   event.Timer
}

// askFirst begins an Ending. A DISCONNECT to the node suppresses the device's will, so the node gets one only if the device is alive: what was
// received earlier does not prove that, so the device's kernel is asked. A device that has a newer session is alive.
func (s *Session) askFirst(e Ending) {
	if s.phase != relaying || len(e.ToUpstream) == 0 || s.ended[FromDevice] || s.disconnected() || s.rules.AnswerWait == 0 || e.Cause == CauseDuplicate {
		s.place(e)
		return
	}
	silence, known := s.ends[FromDevice].LastHeard()
	if !known {
		s.place(e) // not on Linux
		return
	}
	q := &question{session: s, ending: e, asked: time.Now(), silence: silence, pause: settleEvery}
	q.timer.Fire = q.look
	s.ends[FromDevice].AskPeer()
	s.loop().Arm(&q.timer, s.loop().Now().Add(q.pause))
}

// look goes on with the Ending once the device has answered or AnswerWait is over.
func (q *question) look() {
	s := q.session
	if s.phase != relaying {
		return // it has ended by itself
	}
	waited := time.Since(q.asked)
	ago, known := s.ends[FromDevice].LastHeard()
	switch {
	case s.ended[FromDevice], known && ago+kernelTick < waited:
	case known && ago+kernelTick < q.silence: // on a near network the answer comes within the first tick
	case waited < s.rules.AnswerWait:
		q.pause = min(2*q.pause, maxAskPause)
		s.loop().Arm(&q.timer, s.loop().Now().Add(q.pause))
		return
	default:
		q.ending.ToUpstream = nil
	}
	s.place(q.ending)
}
