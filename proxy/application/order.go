package application

import (
	"hash/maphash"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/application/packet"
)

const (
	// A leg counts as behind for at least minCatchUp after it has connected, and for at most maxCatchUp.
	minCatchUp = 5 * time.Second
	maxCatchUp = time.Minute
	// stallChecks is how many intervals without a check show that the process stood still.
	stallChecks = 2
	// maxOrigins bounds the topics that a session remembers. Beyond it they are a sample.
	maxOrigins = 1 << 16
	// mixUpMemory is how long a gateway reports an application after the last such message.
	mixUpMemory = fsm.ReorderedMillis * time.Millisecond
	// mixUpPause is the least time between two writes of that to the application's record.
	mixUpPause = time.Minute
)

// origins remembers the leg of each topic while a leg is behind. A device that changed brokers has messages in two
// queues, and nothing in them says which is older. So the gateway cannot sort them, but it can tell the operator.
type origins struct {
	seed maphash.Seed
	legs map[uint64]*leg // by the hash of the topic; nil while no leg is behind
}

// isBehind reports whether older messages may still wait at the broker.
func (l *leg) isBehind() bool {
	if l.link != nil && l.link.hasStalled() {
		return true
	}
	if l.link == nil || l.link.caughtUp {
		return l.link == nil
	}
	age := time.Since(l.link.began)
	l.link.caughtUp = age > maxCatchUp || age > minCatchUp && l.unacked == 0 && l.inbox.len() == 0
	return !l.link.caughtUp
}

// hasStalled reports whether this process has lately stood still, so that messages have piled up in its sockets.
// watchPlace calls it at each check, and then sets k.checked. The caller holds s.mu.
func (k *link) hasStalled() bool {
	if time.Since(k.checked) > stallChecks*k.session.srv.timers.check {
		k.stalled = time.Now()
	}
	return time.Since(k.stalled) < minCatchUp
}

// checkOrigin notices a topic of a device that comes from two legs, of which one is behind. The caller holds s.mu.
func (l *leg) checkOrigin(p *packet.Publish) {
	s, seen := l.session, &l.session.inbound.origins
	if s.expiry == 0 || s.share != nil || p.QoS == 0 || p.Retain || isMarked(*p) {
		return
	}
	if !slices.ContainsFunc(s.legs, (*leg).isBehind) {
		seen.legs = nil
		return
	}
	if seen.legs == nil {
		*seen = origins{maphash.MakeSeed(), map[uint64]*leg{}}
	}
	topic := maphash.Bytes(seen.seed, p.Topic)
	other := seen.legs[topic]
	if other != nil || len(seen.legs) < maxOrigins {
		seen.legs[topic] = l
	}
	if other == nil || other == l || !l.isBehind() && !other.isBehind() {
		return
	}
	// On a shared topic any member may write to a device, so two legs alone do not show that it has changed brokers.
	key := s.srv.opts.Router.DeviceKey(string(p.Topic))
	if key != "" && (findShare(s.srv.opts.Tables.Topology(), p.Topic) == nil || l.wasLeftBy(key) || other.wasLeftBy(key)) {
		s.noteMixUp()
	}
}

// wasLeftBy reports whether the tables know the leg's broker as a former place of a device.
func (l *leg) wasLeftBy(key fsm.DeviceKey) bool {
	left := l.session.srv.opts.Tables.StoredSession(key, fsm.Tenant{}).Left
	return slices.ContainsFunc(left, func(former fsm.LeftPlace) bool { return l.serves(former.Place) })
}

// noteMixUp reports the application here, and in its record, which outlasts this gateway. The caller holds s.mu.
func (s *session) noteMixUp() {
	s.srv.mixUps.add(s.key.ClientID)
	if now := time.Now().UnixMilli(); now-s.inbound.reordered >= mixUpPause.Milliseconds() {
		s.inbound.reordered = now
		s.log.Warn("application got a device's queued messages from two brokers, in any order")
		s.noteChange()
	}
}

// findReordered returns the time for the record that replaces stored, which may be nil.
func (s *session) findReordered(stored *fsm.Application) (millis int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.srv.opts.Tables.Topology().Features >= fsm.Level7 {
		millis = s.inbound.reordered
	}
	if stored != nil {
		millis = max(millis, stored.Reordered)
	}
	return millis
}

// mixUps has the time at which each application last got messages in an uncertain order. Its lock is taken last.
type mixUps struct {
	mu     sync.Mutex
	latest map[string]time.Time // by client ID
}

func (m *mixUps) add(clientID string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.latest == nil {
		m.latest = map[string]time.Time{}
	}
	if _, known := m.latest[clientID]; known || len(m.latest) < maxSessions {
		m.latest[clientID] = time.Now()
	}
}

// ListReordered returns the sorted client IDs of the applications that may have got a device's messages in another
// order in the last ten minutes.
func (srv *Server) ListReordered() []string {
	m := &srv.mixUps
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.latest, func(_ string, at time.Time) bool { return time.Since(at) > mixUpMemory })
	return slices.Sorted(maps.Keys(m.latest))
}

// KeepsMessagesFor reports whether a message to a group waits for another attempt at a broker, after others took it.
func (srv *Server) KeepsMessagesFor(at fsm.Place) bool {
	return slices.ContainsFunc(srv.listSessions(), func(s *session) bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		serves := func(l *leg) bool { return l.serves(at) }
		isKept := func(m *message) bool {
			isRepeated := m.failure.reason == reasonUnavailable || m.attempts > 1
			return isRepeated && len(m.takenBy) > 0 && !slices.ContainsFunc(m.takenBy, serves)
		}
		for _, q := range s.outbound.lanes {
			if slices.ContainsFunc(q.messages, isKept) {
				return slices.ContainsFunc(s.legs, serves)
			}
		}
		return false
	})
}
