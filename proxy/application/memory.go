package application

import (
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/internal/memory"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// A session reserves memory before it reads a packet. When the pool gets tight, sessions stop reading ahead. When it is
// full, they wait, and the largest stalled sessions are disconnected. Their messages are unacknowledged, so the senders
// still have them. Shared topics are outside the budget: only the operator can add one.

// Estimates and steps, in bytes.
const (
	sessionBytes = 128 << 10 // buffers and goroutines
	legBytes     = 48 << 10
	entryBytes   = 48 // of a map that is keyed by hashes

	freeLoginBytes = 4 << 10   // that a connection may send before it needs room in the budget
	freeQueueBytes = 64 << 10  // that a session may hold outside the budget, so that small messages never wait
	creditBytes    = 32 << 10  // reserved ahead, so that most packets cost only a subtraction
	tightBytes     = 256 << 10 // replaces queueBytes while the pool is tight
	progressBytes  = 128 << 10 // of traffic show that a session is not stalled
)

var (
	endMemory = &ending{reasonMemory, 0,
		"disconnected: the gateway's memory budget for messages is used up, and the application stalled or found no room"}
	endStateMemory = &ending{reasonMemory, 0,
		"disconnected: the gateway's memory budget for applications has no room for more filters and topics"}
	errLoginMemory = &refusal{mqtt.RefuseBusy, "the gateway's memory budget for connects is used up"}
)

// sessionMemory is what a session holds of the budget.
type sessionMemory struct {
	connection, messages *memory.Holding
	loginBytes           int // received up to the end of the CONNECT
	traffic              atomic.Int64

	// The session's lock guards the rest.
	held    int // in messages
	state   int // in connection; see chargeState
	credit  int // that packets may take before the session is measured again
	reading int // reserved for the application's packet that is not queued yet
}

func (s *session) openMemory() {
	budget := s.srv.opts.Memory
	s.memory.connection = budget.Applications.Open(nil)
	s.memory.messages = budget.Messages.Open(func() { s.end(endMemory) })
}

func (m *sessionMemory) takeConnection(legs int) bool {
	return m.connection.Take(int64(sessionBytes + 2*m.loginBytes + legs*(legBytes+m.loginBytes)))
}

func (m *sessionMemory) release() {
	m.connection.Release()
	m.messages.Release()
}

func (m *sessionMemory) noteTraffic(bytes int) {
	if m.traffic.Add(int64(bytes)) >= progressBytes {
		m.traffic.Store(0)
		m.messages.NoteProgress()
	}
}

// isQueueFull reports whether a queue of so many bytes must shrink before the session reads more into it.
func (s *session) isQueueFull(bytes int) bool {
	return bytes >= tightBytes && (bytes >= queueBytes || s.share == nil && s.srv.opts.Memory.Messages.IsTight())
}

// measureMemory returns what the session should hold in the pool. It is negative while some of the allowance is left.
// The caller holds s.mu.
func (s *session) measureMemory() int {
	toApplication := s.inbound.bytes + s.out.countBytes() + s.values.aside.bytes
	toBrokers := s.memory.reading + s.outbound.bytes + max(s.outbound.bytes, s.countUnsentBytes())
	return toApplication + toBrokers + s.subs.bytes + creditBytes - freeQueueBytes
}

// reserveMemory makes room for a packet, or ends the session. The caller holds s.mu, which may be released meanwhile.
func (s *session) reserveMemory(cost int) bool {
	s.memory.credit -= cost
	return s.memory.credit >= 0 || s.share != nil || s.renewCredit(cost)
}

func (s *session) renewCredit(cost int) bool {
	m := &s.memory
	// Other links use and return memory during the wait, so the session is measured again after it.
	for more := s.measureMemory() + cost - m.held; more > 0; more = s.measureMemory() + cost - m.held {
		more += creditBytes
		s.mu.Unlock()
		granted := m.messages.Await(s.ctx, int64(more))
		s.mu.Lock()
		if !granted {
			s.end(endMemory)
			return false
		}
		m.held += more
	}
	m.credit = creditBytes
	return s.chargeState()
}

// chargeState counts the filters and what the session remembers of topics, or ends the session. This memory does not
// drain, so among the messages it would make a quiet application look stalled. The caller holds s.mu.
func (s *session) chargeState() bool {
	m, in := &s.memory, &s.inbound
	entries := len(s.values.sources[0]) + len(s.values.sources[1]) + len(in.origins.legs) + len(in.retained.messages) + len(in.newest)
	for _, l := range s.legs {
		if l.link != nil {
			entries += len(l.link.overlaps.messages)
		}
	}
	need := (s.subs.memoryBytes + s.values.delivered.bytes + entries*entryBytes) / creditBytes * creditBytes
	switch {
	case s.share != nil || need == m.state:
	case need < m.state:
		m.connection.Return(int64(m.state - need))
	case !m.connection.Take(int64(need - m.state)):
		s.end(endStateMemory)
		return false
	}
	m.state = need
	return true
}

// measureFilter includes the levels of a filter that goes into the tree.
func measureFilter(text string) int {
	if isPlainTopic(text) {
		return len(text) + messageOverhead
	}
	return len(text) + messageOverhead*max(1, strings.Count(text, "/"))
}

// returnMemory gives back what the session no longer needs. The caller holds s.mu.
func (s *session) returnMemory() {
	m := &s.memory
	if m.held == 0 {
		return
	}
	if need := max(0, s.measureMemory()); need == 0 || m.held-need > 2*creditBytes {
		m.messages.Return(int64(m.held - need))
		m.held = need
	}
}

// reserveLargePacket makes room for a packet of the application and for its copy in an outbox.
func (s *session) reserveLargePacket(t mqtt.PacketType, length int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.awaitRoom(t); err != nil {
		return err
	}
	if !s.reserveMemory(2 * length) {
		return endMemory
	}
	s.memory.reading = 2 * length
	return nil
}

// fitPacketLimit lowers a listener's packet limit to what the budget can hold. A larger message would otherwise
// disconnect its subscriber again and again.
func (srv *Server) fitPacketLimit(l *Listener) {
	if most := srv.opts.Memory.Messages.Size() / 5 * 2; int64(l.MaxPacketBytes) > most {
		l.MaxPacketBytes = int(most)
		srv.opts.Logger.Warn("max_packet_bytes is lowered to fit the memory budget", "listener", l.Name, "bytes", most)
	}
}

// meteredConn is an application's socket, below TLS and WebSocket. Up to the CONNECT it charges what arrives to the
// budget, because those layers buffer it. Afterwards it reports the session's progress.
type meteredConn struct {
	net.Conn
	login    *memory.Holding
	received int
	refused  atomic.Bool
	session  *sessionMemory // nil up to the CONNECT
}

func (srv *Server) meterConnection(conn net.Conn) *meteredConn {
	c := &meteredConn{Conn: conn}
	c.login = srv.opts.Memory.Connects.Open(func() {
		c.refused.Store(true)
		_ = conn.SetDeadline(time.Unix(1, 0))
	})
	return c
}

func (c *meteredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.session != nil {
		c.session.noteTraffic(n)
	} else if c.received += n; c.received > freeLoginBytes && !c.login.Take(2*int64(n)) { // buffers grow by doubling
		c.refused.Store(true)
		return 0, errLoginMemory
	}
	return n, err
}

// Write works in pieces, so that a large message shows progress.
func (c *meteredConn) Write(p []byte) (written int, _ error) {
	for piece := range slices.Chunk(p, progressBytes) {
		n, err := c.Conn.Write(piece)
		if written += n; err != nil {
			return written, err
		}
		if c.session != nil {
			c.session.noteTraffic(n)
		}
	}
	return written, nil
}
