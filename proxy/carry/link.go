package carry

import (
	"crypto/tls"
	"errors"
	"net/netip"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/dial"
	"github.com/turnout-mqtt/turnout/proxy/event"
)

var errNoNode = errors.New("no node with an address")

// link is a connection to a source, made as for the device itself. The source owns and closes it.
type link struct {
	t       *transfer
	cluster *fsm.Cluster
	address string
	feed    *feed // reading pauses while it is full
	take    func(piece)

	race      *dial.Race
	conn      *event.Conn
	connected bool
	ready     bool // for the CONNECT
	paused    bool
	in        splitter
	out       []byte
	err       error // why it has ended
}

// dialPlace begins to connect. A failure shows in link.err.
func dialPlace(t *transfer, place fsm.Place, f *feed, take func(piece)) *link {
	cluster, node := t.carrier.tables.Topology().ResolvePlace(place)
	l := &link{t: t, cluster: cluster, address: node.Address, feed: f, take: take}
	if l.address == "" {
		l.err = errNoNode
	} else if to, literal := dial.Literal(l.address); literal {
		l.conn, l.err = l.DialAddress(to, l)
	} else {
		l.race = t.carrier.brokers.Names.StartRace(t.loop, l.address, t.loop.Now().Add(t.carrier.timing.giveUp), l)
	}
	return l
}

// DialAddress implements dial.RaceOwner.
func (l *link) DialAddress(to netip.AddrPort, h event.Handler) (*event.Conn, error) {
	return l.t.arrival.Dial(to, h)
}

// RaceEnded implements dial.RaceOwner.
func (l *link) RaceEnded(conn *event.Conn, _ netip.AddrPort, err error) {
	if l.race, l.conn, l.err = nil, conn, err; err == nil {
		conn.SetHandler(l)
	}
	l.t.advance()
}

// Ready implements event.Handler.
func (l *link) Ready(conn *event.Conn, _ event.Events) {
	switch {
	case l.err != nil:
	case !conn.Connected():
		l.err = conn.Err()
	case !l.connected:
		l.connected = true
		l.sendPreface()
	case l.ready:
		l.readPackets()
	}
	l.t.advance()
}

func (l *link) sendPreface() {
	spec := &l.cluster.Spec
	if spec.ProxyProtocol != fsm.ProxyNone {
		_ = l.conn.Write(l.t.arrival.ProxyHeader) // reading returns the error again
	}
	done := func(_ *tls.ConnectionState, err error) {
		l.ready, l.err = err == nil, err
		l.conn.SetHandler(l) // which calls Ready
	}
	if spec.TLS == nil {
		done(nil, nil)
		return
	}
	config, err := l.t.carrier.brokers.TLS.Config(l.cluster.ID, *spec.TLS, l.address)
	if l.err = err; err == nil {
		l.conn.StartTLS(config, false, l.t.loop.Now().Add(l.t.carrier.timing.giveUp), done)
	}
}

// readPackets reads once, so that other connections get their turn.
func (l *link) readPackets() {
	if l.paused = l.feed.isFull(); l.paused {
		return
	}
	buffer := l.t.loop.Buffer()
	if n, err := l.conn.Read(buffer); n > 0 {
		l.err = l.in.split(buffer[:n], l.take)
		l.conn.Resume()
	} else if !errors.Is(err, event.ErrAgain) {
		l.err = err
	}
}

func (l *link) send(packet []byte) { l.out = append(l.out, packet...) }

// flush writes all packets of one event together, and reads on if the feed has room again. l may be nil.
func (l *link) flush() {
	if l == nil || !l.ready {
		return
	}
	if len(l.out) > 0 {
		_ = l.conn.Write(l.out) // reading returns the error again
		l.out = nil
	}
	if l.paused && !l.feed.isFull() {
		l.paused = false
		l.conn.Resume()
	}
}

// isOpen reports whether the broker has the connection and has not closed it. l may be nil.
func (l *link) isOpen() bool { return l != nil && l.ready && l.err == nil }

// close may be called on nil.
func (l *link) close() {
	switch {
	case l == nil:
	case l.race != nil:
		l.race.Cancel()
	case l.conn != nil:
		l.conn.Close()
	}
}
