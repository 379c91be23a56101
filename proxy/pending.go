package proxy

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net/netip"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/internal/trace"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/proxyheader"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

// stage is how far a connection has come. Each stage has one function that reads from the device.
type stage uint8

const (
	stageProxyHeader stage = iota // reading the header of the PROXY protocol
	stageTLS                      // the TLS handshake runs in a goroutine of its own
	stageUpgrade                  // reading the HTTP request of a WebSocket
	stageConnect                  // reading the CONNECT
	stageAttempt                  // trying nodes; what the device sends is held
	stageAuth                     // passing enhanced authentication between device and node
	stageRecord                   // a node accepted the device; the CONNACK waits for the record of its place, or for shared topics
	stageLinger                   // the last packet is sent; reading on for a moment so that it arrives
	stageDone                     // counted and closed, or handed to the relay
)

// pendingConn is a connection from a device until it is refused or handed to the relay. It owns the device's connection, and the one to the node that
// is being tried. Everything happens on the event loop of the connection, so there is no lock.
type pendingConn struct {
	g           *Gateway
	ls          *loopState
	listener    *listener
	dev         *event.Conn
	timer       event.Timer // the next deadline
	stage       stage
	generation  uint32 // counts the connections that used this value
	gotBytes    bool   // the device has sent something
	deviceEnded bool   // the device has ended its stream; it still gets an answer

	accepted time.Time
	deadline time.Time      // for the CONNECT, then for the CONNACK
	remote   netip.AddrPort // address of the device, from the PROXY header if there was one

	tls proxyheader.TLSInfo // about the device's TLS, whether it ends here or at the load balancer

	in     []byte // an incomplete header or CONNECT
	memory pendingMemory

	packet     []byte // the CONNECT as the device sent it
	begun      Moment // when that was complete
	early      []byte // what the device sent after it, up to maxEarlyBytes
	version    mqtt.Version
	maxPacket  uint32 // the device's Maximum Packet Size, 0 for no limit
	keepAlive  uint16 // seconds, 0 for none
	assigned   bool   // the broker chose the client identifier, and the device had no key before
	waiting    bool   // for the end of the device's last session
	asking     bool   // the registry is asked about the device
	asked      bool   // answer is what it said, if anything
	answer     Answer
	clean      bool // the device asked for a new session
	delayed    bool // the device has a will, with a delay
	will       fsm.WillDigest
	persistent bool   // the device asked for a session that outlasts the connection
	clientID   string // at most maxShownID bytes
	username   string // the same
	idTail     uint64 // see session.Info
	key        fsm.DeviceKey
	tenant     fsm.Tenant
	admitted   bool   // Admission.Leave is due
	index      uint64 // Raft index that the tables had reached when the record was read
	decision   route.Decision
	limits     pendingLimits

	tried       int  // candidates tried or skipped
	postponed   int  // candidates moved to the end of the list
	attempts    int  // attempts begun
	declined    bool // the device's home answered, and did not accept it
	closed      bool // a node closed the connection instead of answering the CONNECT
	ignored     bool // a node left the device waiting
	known       bool // the device has a record
	closes      int  // nodes that did so, and serve other devices
	attempt     attempt
	lastRefusal []byte // the last CONNACK in which a node said that it cannot serve

	framer mqtt.Framer // follows what the device sends in stageAuth
	trace  *trace.Conn // nil unless a trace wanted the connection

	tries []connlog.Try // nodes that did not accept the device
	why   string        // details of a refusal before there was a node to ask

	result     result // counted at the end of stageLinger
	read       int    // bytes read in stageLinger
	prev, next *pendingConn
}

// accept takes over a new connection.
func (g *Gateway) accept(l *listener, c *event.Conn) {
	ls := g.loops[c.Loop().Index()]
	switch {
	case ls.closing:
		l.results[resultShuttingDown].Inc()
		c.Close()
		return
	case !g.hasFreeDescriptors():
		l.results[resultOverload].Inc()
		ls.note(&connlog.Entry{Event: connlog.Refused, Reason: string(resultOverload), Text: refusalTexts[resultOverload], Source: c.RemoteAddr(), Listener: l.cfg.Name})
		c.Close()
		return
	}
	p := ls.newPending(l, c)
	ls.add(p)
	ls.loop.Arm(&p.timer, p.deadline)
	switch {
	case l.cfg.ProxyProtocol == ProxyAccept || l.cfg.ProxyProtocol == ProxyRequire:
		p.expectProxyHeader()
	default:
		p.startTLS()
	}
}

// Ready implements event.Handler for the device and for the node.
func (p *pendingConn) Ready(c *event.Conn, ev event.Events) {
	switch {
	case p.stage == stageDone:
	case c == p.attempt.conn:
		p.upstreamReady(ev)
	case c != p.dev:
	case p.stage == stageAuth && ev&event.Writable != 0:
		p.attempt.conn.Resume()
		fallthrough
	case ev&event.Readable != 0:
		p.deviceReady()
	}
}

func (p *pendingConn) deviceReady() {
	switch p.stage {
	case stageProxyHeader:
		p.readProxyHeader()
	case stageUpgrade:
		p.readUpgrade()
	case stageConnect:
		p.readConnect()
	case stageAttempt:
		p.readEarly()
	case stageAuth:
		p.readAuthenticating()
	case stageLinger:
		p.readLingering()
	}
}

// expired is called by the timer, which stands for the deadline of the CONNECT, of an attempt, of the CONNACK, or of lingering.
func (p *pendingConn) expired() {
	switch {
	case p.stage == stageLinger:
		p.finish(p.result)
	case p.stage == stageRecord:
		p.handOver()
	case p.limits.held:
		p.releaseConnect()
	case p.waiting:
		p.stopWaiting()
	case p.asking:
		p.answered(Answer{Text: "it did not answer in time"})
	case p.stage == stageAttempt && p.ls.loop.Now().Before(p.deadline):
		p.attemptExpired()
	case p.stage == stageAttempt:
		p.attempt.slow = p.nodeWasSilent()
		outcome := attemptAbandoned
		if p.attempt.overdue {
			outcome = attemptTimeout
		}
		p.abandonAttempt(outcome)
		p.unavailable()
	case p.stage == stageAuth:
		p.abandonAttempt(attemptAbandoned)
		p.refuse(resultUnavailable)
	default:
		p.finish(resultTimeout)
	}
}

// readUntil reads from the device and calls want with everything that has come so far. want returns false when it needs more, and true once it has
// moved the connection to another stage.
func (p *pendingConn) readUntil(want func(b []byte) bool) {
	for {
		buf := p.ls.loop.Buffer()
		n, err := p.readDevice(buf)
		if n == 0 {
			p.readFailed(err)
			return
		}
		p.gotBytes = true
		b := buf[:n]
		if len(p.in) > 0 {
			p.in = append(p.in, b...)
			b = p.in
		}
		if want(b) {
			return
		}
		if len(p.in) == 0 {
			p.in = bytes.Clone(b)
		}
	}
}

// readFailed ends a connection whose device left before its CONNECT was complete.
func (p *pendingConn) readFailed(err error) {
	switch {
	case errors.Is(err, event.ErrAgain):
		p.chargeMemory()
	case p.endForViolation(err):
	case !p.gotBytes: // includes a load balancer that ends its probe with a reset
		p.finish(resultProbe)
	default:
		p.finish(resultHangup)
	}
}

// deviceLeft ends a connection whose device left after its CONNECT, or broke the WebSocket protocol.
func (p *pendingConn) deviceLeft(err error) {
	p.attempt.silent = p.nodeWasSilent()
	p.abandonAttempt(attemptAbandoned)
	if !p.endForViolation(err) {
		p.finish(resultHangup)
	}
}

// endOfStream reports whether the peer ended its stream in order. The second error is TLS without a close_notify.
func endOfStream(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

// poster returns a function that runs f on the event loop, from any goroutine, unless the connection is over by then. It keeps what it needs of p, because
// the loop may use p for another connection meanwhile.
func (p *pendingConn) poster() func(f func()) {
	loop, generation := p.ls.loop, p.generation
	return func(f func()) {
		loop.Post(func() {
			if p.generation == generation {
				f()
			}
		})
	}
}

// abandon ends the connection because the gateway is closing.
func (p *pendingConn) abandon() {
	if p.stage == stageRecord {
		p.deadline = p.ls.loop.Now() // see awaitSharedTopics
		p.handOver()                 // a session, which is closed like the others
		return
	}
	p.abandonAttempt(attemptAbandoned)
	p.finish(resultShuttingDown)
}

// finish closes the connection and counts its result.
func (p *pendingConn) finish(res result) {
	if p.stage == stageDone {
		return
	}
	if p.ls.closing {
		res = resultShuttingDown
	}
	if p.debugging() {
		p.logEnd(res)
	}
	p.noteRefusal(res)
	p.traceRefusal(nil, res)
	p.reportRefusal(res)
	p.dev.Close()
	p.done(res)
}

func (p *pendingConn) debugging() bool { return p.g.log.Enabled(context.Background(), slog.LevelDebug) }

// logEnd logs a device that did not get a session. If its CONNECT came and can be read, the log shows the client identifier, but no secret.
func (p *pendingConn) logEnd(res result) {
	about := []any{"listener", p.listener.cfg.Name, "remote", p.deviceAddr().String(), "sni", p.tls.ServerName, "result", string(res)}
	if c, err := mqtt.ParseConnect(p.packet, false); err == nil {
		about = append(about, "connect", c)
	}
	p.g.log.Debug("device refused or gone", about...)
}

// done counts the result and gives back what the connection used. The connection itself is closed, or belongs to the relay. The value is reused, so
// done also releases its larger buffers.
func (p *pendingConn) done(res result) {
	if p.stage != stageLinger {
		p.settleLimits(res)
	}
	p.stage = stageDone
	p.in, p.packet, p.early, p.lastRefusal = nil, nil, nil, nil
	p.memory.release()
	p.ls.loop.Disarm(&p.timer)
	if p.admitted {
		p.g.admission.Leave()
	}
	p.ls.remove(p)
	p.listener.results[res].Inc()
}

// deviceAddr returns the address of the device, from the PROXY header if there was one.
func (p *pendingConn) deviceAddr() netip.AddrPort { return p.remote }
