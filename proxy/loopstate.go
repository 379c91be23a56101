package proxy

import (
	"errors"
	"maps"
	"net/netip"
	"syscall"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/route"
)

// loopState is what the gateway keeps for one event loop. Only that loop touches it, so it has no lock.
type loopState struct {
	g         *Gateway
	loop      *event.Loop
	closing   bool
	pending   *pendingConn // first of a list through prev and next
	lingering map[*lingeringConn]struct{}
	// free are values for the next connections. Without reuse they would be most of the garbage in a reconnect storm. Only accept takes one, when no
	// function of the old connection is on the stack any more.
	free []*pendingConn

	keyBytes   [fsm.MaxKeyBytes]byte // key of the connection that is being routed
	facts      route.Facts           // what routing rules can match of it
	uncounted  mqtt.Counts           // packets before the relay, which no metric shows
	nextSource int                   // index in Brokers.Sources for the next dial
	attempts   map[attemptKey]prometheus.Counter
	sweepAt    int // length of attempts at which sweep runs

	begun      []Begun     // sessions that the other gateways have yet to be told of
	begunTimer event.Timer // armed while there are any

	notes      []connlog.Entry // for the connection log
	notesTimer event.Timer     // armed while there are any
}

// maxFree is the largest length of loopState.free.
const maxFree = 512

// minSweep is the number of attempt counters that are kept without looking for removed clusters.
const minSweep = 64

// attemptKey identifies a counter of attempts.
type attemptKey struct {
	cluster fsm.ClusterID
	outcome string
}

func newLoopState(g *Gateway, loop *event.Loop) *loopState {
	ls := &loopState{g: g, loop: loop, lingering: map[*lingeringConn]struct{}{}, attempts: map[attemptKey]prometheus.Counter{}, sweepAt: minSweep}
	ls.begunTimer.Fire, ls.notesTimer.Fire = ls.sendBegun, ls.sendNotes
	return ls
}

// newPending returns the pendingConn of a new connection, a reused one if there is one.
func (ls *loopState) newPending(l *listener, c *event.Conn) *pendingConn {
	now := ls.loop.Now()
	n := len(ls.free) - 1
	if n < 0 {
		p := &pendingConn{g: ls.g, ls: ls, listener: l, dev: c, remote: c.RemoteAddr(), accepted: now, deadline: now.Add(ls.g.cfg.connectWait())}
		p.timer.Fire = p.expired
		return p
	}
	p := ls.free[n]
	ls.free[n], ls.free = nil, ls.free[:n]
	fire := p.timer.Fire
	*p = pendingConn{g: ls.g, ls: ls, listener: l, dev: c, remote: c.RemoteAddr(), accepted: now, deadline: now.Add(ls.g.cfg.connectWait()), generation: p.generation + 1}
	p.timer.Fire = fire
	return p
}

// add adds a connection to the list, so that closing the gateway finds it.
func (ls *loopState) add(p *pendingConn) {
	ls.g.pending.Add(1)
	ls.g.pendingCount.Add(1)
	if p.next = ls.pending; p.next != nil {
		p.next.prev = p
	}
	ls.pending = p
}

// remove takes a connection off the list and keeps the value for reuse.
func (ls *loopState) remove(p *pendingConn) {
	switch {
	case p.prev != nil:
		p.prev.next = p.next
	default:
		ls.pending = p.next
	}
	if p.next != nil {
		p.next.prev = p.prev
	}
	p.prev, p.next = nil, nil
	if len(ls.free) < maxFree {
		ls.free = append(ls.free, p)
	}
	ls.g.pendingCount.Add(-1)
	ls.g.pending.Done()
}

// dial begins to connect to a node. It uses the configured source addresses of the right family in turn, and skips those that have no free port.
func (ls *loopState) dial(to netip.AddrPort, h event.Handler) (*event.Conn, error) {
	var err error
	tried := false
	for range ls.g.brokers.Sources {
		from := ls.g.brokers.Sources[ls.nextSource%len(ls.g.brokers.Sources)]
		ls.nextSource++
		if from.Is4() != to.Addr().Unmap().Is4() {
			continue
		}
		tried = true
		var c *event.Conn
		if c, err = ls.loop.Dial(to, netip.AddrPortFrom(from, 0), h); err == nil || !errors.Is(err, syscall.EADDRNOTAVAIL) {
			return c, err
		}
	}
	var c *event.Conn
	if !tried {
		c, err = ls.loop.Dial(to, netip.AddrPort{}, h)
	}
	if err != nil {
		ls.g.brokers.Ports.NoteDialError(err, ls.loop.Now())
	}
	return c, err
}

// sweep forgets the counters of removed clusters. It runs when there are twice as many counters as after the last time.
func (ls *loopState) sweep() {
	if len(ls.attempts) < ls.sweepAt {
		return
	}
	topo := ls.g.tables.Topology()
	maps.DeleteFunc(ls.attempts, func(k attemptKey, _ prometheus.Counter) bool { return topo.ClusterByID(k.cluster) == nil })
	ls.sweepAt = max(minSweep, 2*len(ls.attempts))
}

// hurry leaves devices that have not sent their CONNECT no more time than ConnectTimeout, because the gateway is stopping.
func (ls *loopState) hurry() {
	limit := ls.loop.Now().Add(ls.g.cfg.ConnectTimeout)
	for p := ls.pending; p != nil; p = p.next {
		if p.stage < stageAttempt && limit.Before(p.deadline) {
			p.deadline = limit
			ls.loop.Arm(&p.timer, limit)
		}
	}
}

// close ends the pending connections of this loop. Connections to nodes that are being left get a moment more.
func (ls *loopState) close() {
	ls.closing = true
	for ls.pending != nil {
		ls.pending.abandon()
	}
	limit := ls.loop.Now().Add(min(ls.g.lingerTime, ls.g.cfg.ConnackTimeout))
	for p := range ls.lingering {
		if p.refused {
			p.close()
			continue
		}
		ls.loop.Arm(&p.timer, limit)
	}
}
