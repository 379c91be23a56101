package proxy

import (
	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/internal/memory"
)

const (
	// freeConnectBytes of each connection are outside the memory budget, so an ordinary CONNECT never needs room in it.
	freeConnectBytes = 2 << 10
	// tlsStateBytes is what a TLS connection costs after its handshake.
	tlsStateBytes = 12 << 10
)

// pendingMemory is what a connection holds of the memory budget until it becomes a session.
type pendingMemory struct {
	holding *memory.Holding // nil until it needs any
	held    int
	unread  int // bytes behind the PROXY header, which wait for the TLS handshake
	inTLS   int // bytes that TLS has received and not passed on
}

// readDevice reads from the device, and notes what stays in the buffers of TLS.
func (p *pendingConn) readDevice(buf []byte) (int, error) {
	n, encrypted, err := p.dev.ReadCounting(buf)
	p.memory.inTLS = max(0, p.memory.inTLS+encrypted-n)
	p.memory.unread = 0
	return n, err
}

// HandshakeGrew implements event.HandshakeWatcher.
func (p *pendingConn) HandshakeGrew(c *event.Conn, bytes int) {
	if c == p.dev && p.stage == stageTLS {
		p.memory.inTLS += bytes
		p.chargeMemory()
	}
}

// chargeMemory brings the budget up to date before the connection waits. It returns false if that ended the connection.
func (p *pendingConn) chargeMemory() bool {
	m := &p.memory
	need := cap(p.in) + cap(p.packet) + cap(p.early) + m.unread + 2*m.inTLS // the buffers of TLS grow by doubling
	if p.listener.tls != nil && p.stage > stageTLS && p.stage < stageAttempt {
		need += tlsStateBytes
	}
	if need <= freeConnectBytes {
		need = 0
	}
	switch {
	case need < m.held:
		m.holding.Return(int64(m.held - need))
	case need > m.held:
		if m.holding == nil {
			post := p.poster()
			m.holding = p.g.memory.Open(func() { post(p.endForMemory) })
		}
		if !m.holding.Take(int64(need - m.held)) {
			p.endForMemory()
			return false
		}
	}
	m.held = need
	return true
}

// endForMemory closes the connection without lingering, which would keep its memory.
func (p *pendingConn) endForMemory() {
	switch p.stage {
	case stageDone, stageRecord: // a device that its broker has accepted stays
	case stageLinger:
		p.finish(p.result)
	case stageAttempt, stageAuth:
		p.abandonAttempt(attemptAbandoned)
		p.refuse(resultMemory)
		fallthrough
	default:
		p.finish(resultMemory)
	}
}

func (m *pendingMemory) release() {
	if m.held > 0 {
		m.holding.Release()
	}
	*m = pendingMemory{}
}
