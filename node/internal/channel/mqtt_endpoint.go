package channel

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

const (
	// maxLanes limits the connections to one broker that carry one command at a time.
	maxLanes = 16
	// usualLevels is well below the limits that brokers have for the levels of a topic.
	usualLevels = 32
	// barrierFilter is never subscribed to. Its UNSUBACK proves that the broker has read all packets before it.
	barrierFilter = "turnout/barrier"
)

// mqttEndpoint has this gateway's connections to one broker.
//
// A broker may refuse a message by closing the connection. Other messages on that connection may or may not have
// arrived, so they cannot be sent again. Commands therefore share a connection only with MQTT 5, which has reason codes
// for refusals, and only until the broker closes it all the same. Any other command has a connection to itself while
// it is on its way: a lane.
type mqttEndpoint struct {
	pool  *mqttPool
	key   mqttKey
	users int       // commands using it
	used  time.Time // when the last one ended

	shared   mqttSlot
	isolates atomic.Bool // all commands take lanes
	listener mqttSlot    // its session is a *replySession
	lanes    chan struct{}

	dials dialBreaker

	mu   sync.Mutex // guards idle
	idle []mqttSession
}

// mqttSlot holds a session that many commands use.
type mqttSlot struct {
	mu      sync.Mutex // held while connecting, which has a timeout
	session mqttSession
}

// openSession returns the session, or a new one if it was lost. Callers that come meanwhile wait for it.
func (s *mqttSlot) openSession(connect func() (mqttSession, driver.Result)) (_ mqttSession, failure driver.Result) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.session != nil && isClosed(s.session.lost()) {
		s.session.close()
		s.session = nil
	}
	if s.session == nil {
		s.session, failure = connect()
	}
	return s.session, failure
}

func newMQTTEndpoint(p *mqttPool, key mqttKey) *mqttEndpoint {
	return &mqttEndpoint{pool: p, key: key, lanes: make(chan struct{}, maxLanes)}
}

// connect opens a session. Only the first commands wait for a silent broker.
func (e *mqttEndpoint) connect(ctx context.Context, receive func(driver.Message)) (mqttSession, driver.Result) {
	return e.dials.tryDial(ctx, func(ctx context.Context) (mqttSession, driver.Result) {
		return e.pool.connect(ctx, e.key, receive)
	})
}

func (e *mqttEndpoint) publish(ctx context.Context, m driver.Message) driver.Result {
	if e.isolates.Load() || isUnusualTopic(m.Topic) {
		return e.publishAlone(ctx, m)
	}
	s, r := e.shared.openSession(func() (mqttSession, driver.Result) { return e.connectShared(ctx) })
	switch {
	case e.isolates.Load():
		return e.publishAlone(ctx, m)
	case s == nil:
		return r
	}
	r, doubtful := s.publish(ctx, m)
	if r.Detail == detailClosed {
		e.isolates.Store(true)
	}
	if doubtful {
		s.close()
	}
	return r
}

// connectShared opens the shared session. If the broker turns out to speak MQTT 3.1.1, that becomes the first lane.
func (e *mqttEndpoint) connectShared(ctx context.Context) (mqttSession, driver.Result) {
	if e.isolates.Load() {
		return nil, driver.Result{}
	}
	s, r := e.connect(ctx, nil)
	if _, old := s.(*session3); old {
		e.putLane(s)
		e.isolates.Store(true)
		return nil, r
	}
	return s, r
}

// isUnusualTopic reports whether even an MQTT 5 broker may take a topic for a protocol error (MQTT 5.0 §1.5.4).
func isUnusualTopic(topic string) bool {
	return strings.Count(topic, "/") > usualLevels ||
		strings.ContainsFunc(topic, func(r rune) bool { return !unicode.IsPrint(r) })
}

// publishAlone sends a message over a lane.
func (e *mqttEndpoint) publishAlone(ctx context.Context, m driver.Message) (r driver.Result) {
	select {
	case e.lanes <- struct{}{}:
		defer func() { <-e.lanes }()
	case <-ctx.Done():
		return driver.Reject(detailBusy)
	}
	s := e.takeLane()
	if s == nil {
		if s, r = e.connect(ctx, nil); s == nil {
			return r
		}
	}
	r, doubtful := s.publish(ctx, m)
	if m.QoS == 0 && r.Outcome == driver.Accepted { // the broker may be about to close
		if err := s.unsubscribe(ctx, barrierFilter); err != nil {
			r, doubtful = unacknowledged(err), true
		}
	}
	if doubtful {
		s.close()
	} else {
		e.putLane(s)
	}
	return r
}

// takeLane returns the idle session that was used last, or nil.
func (e *mqttEndpoint) takeLane() mqttSession {
	e.mu.Lock()
	defer e.mu.Unlock()
	for len(e.idle) > 0 {
		s := e.idle[len(e.idle)-1]
		e.idle = e.idle[:len(e.idle)-1]
		if !isClosed(s.lost()) {
			return s
		}
		e.pool.wg.Go(s.close)
	}
	return nil
}

func (e *mqttEndpoint) putLane(s mqttSession) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.idle = append(e.idle, s)
}

// close closes all sessions of an endpoint that has left the pool and has no users.
func (e *mqttEndpoint) close() {
	for _, s := range append(e.idle, e.shared.session, e.listener.session) {
		if s != nil {
			e.pool.wg.Go(s.close)
		}
	}
}
