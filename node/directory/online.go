package directory

import (
	"maps"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/session"
)

// onlineQueue holds the online events for which the Reporter has no room yet. A reconnect storm or the loss of a
// gateway causes more of them than its buffer takes. Here an event is only a pointer to its session.
type onlineQueue struct {
	order  []*session.Session // the oldest first
	events map[*session.Session]onlineEvent
}

type onlineEvent struct {
	at    int64 // Unix time in milliseconds
	first bool  // it repeats no earlier event
	ended bool  // the session has ended since
}

// add merges the event with one that waits for the same session.
func (q *onlineQueue) add(s *session.Session, e onlineEvent) {
	old, waits := q.events[s]
	if !waits {
		q.order = appendInTurns(q.order, s)
	}
	if q.events == nil {
		q.events = map[*session.Session]onlineEvent{}
	}
	q.events[s] = onlineEvent{max(old.at, e.at), old.first || e.first, old.ended}
}

func (q *onlineQueue) takeOldest() (*session.Session, onlineEvent) {
	s := q.order[0]
	e := q.events[s]
	delete(q.events, s)
	if q.order[0], q.order = nil, q.order[1:]; len(q.order) == 0 {
		*q = onlineQueue{} // a map never shrinks
	}
	return s, e
}

// reportOnline sends an online event, or lets it wait for room. The queue does not grow while the receiver fails, nor
// beyond twice the sessions. The Reporter's buffer then decides what is dropped.
func (p *presence) reportOnline(s *session.Session, e onlineEvent) {
	delete(p.quiet, s)
	delete(p.unannounced, s)
	backlog := p.Reporter.Backlog()
	if backlog.Room > 0 && len(p.waiting.order) == 0 {
		p.sendOnline(s, e)
		return
	}
	p.waiting.add(s, e)
	if backlog.Failing || len(p.waiting.order) > 2*p.Sessions.Len() {
		backlog.Room = max(backlog.Room, 1)
	}
	p.sendWaiting(backlog.Room)
}

func (p *presence) sendOnline(s *session.Session, e onlineEvent) {
	p.streams.turns.countStep()
	p.Reporter.ReportDevice(true, new(p.describeSession(s, reasonAccepted, e.at)))
}

// sendWaiting passes up to limit waiting events to the Reporter.
func (p *presence) sendWaiting(limit int) {
	for range min(limit, len(p.waiting.order)) {
		p.sendOnline(p.waiting.takeOldest())
	}
}

// fillRoom sends the waiting events that fit, and returns the room that is left for later events.
func (p *presence) fillRoom() int {
	room, waiting := p.Reporter.Backlog().Room, len(p.waiting.order)
	p.sendWaiting(room)
	return room - waiting
}

// flushWaiting empties the queue at the end of this process. It sends only the events that nothing can replace: the
// first one of each ended session. It reports whether live sessions need a repetition.
func (p *presence) flushWaiting() (repeat bool) {
	for len(p.waiting.order) > 0 {
		s, e := p.waiting.takeOldest()
		if repeat = repeat || !e.ended; e.ended && e.first {
			p.sendOnline(s, e)
		}
	}
	return repeat
}

// announceQuiet schedules the online events that were left out. After a repair of the directory, no owner can tell
// whether these devices were at another gateway in between.
func (p *presence) announceQuiet() {
	maps.Copy(p.quiet, p.unannounced)
	p.unannounced, p.quiet = p.quiet, map[*session.Session]struct{}{}
}

// continueAnnouncing sends up to limit of the events of announceQuiet, and returns how many it sent.
func (p *presence) continueAnnouncing(now time.Time, limit int) (sent int) {
	for s := range p.unannounced {
		if sent >= limit {
			return sent
		}
		if s.Connected() { // otherwise forgetSession follows
			p.repeated = p.Sessions.Clock.Next()
			p.reportOnline(s, onlineEvent{at: now.UnixMilli()})
			sent++
		}
	}
	if len(p.unannounced) == 0 {
		p.unannounced = nil
	}
	return sent
}

// forgetSession notes that a session is no longer here.
func (p *presence) forgetSession(s *session.Session) {
	delete(p.quiet, s)
	delete(p.unannounced, s)
	delete(p.announced, s.Begun)
	if e, waits := p.waiting.events[s]; waits {
		e.ended = true
		p.waiting.events[s] = e
	}
}
