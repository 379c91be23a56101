package proxy

import (
	"errors"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/relay"
)

// lingerTime and maxLingerBytes bound how long the gateway reads from a connection after its own last packet. If it closed the socket with unread
// bytes in it, the kernel would send a reset, which can reach the peer before that packet.
const (
	lingerTime     = time.Second
	maxLingerBytes = 256 << 10
	// maxLingering is the number of connections of an event loop from which nodes that refused a device, or are slow, get no more time to close.
	maxLingering = 1000
)

// lingeringConn is a connection to a node that has the whole CONNECT, while its device has left or is served elsewhere. The node gets a DISCONNECT,
// so that it does not publish the device's will (3.1.1 §3.14.4, 5.0 §3.14.4). Then the gateway reads on for a while: a late CONNACK to a closed
// socket would cause a reset, which can overtake the DISCONNECT.
type lingeringConn struct {
	ls    *loopState
	conn  *event.Conn
	timer event.Timer
	read  int
	// refused is set if the node refused the device. It has neither session nor will, so it gets no DISCONNECT and may be closed at any time.
	refused bool
}

// disconnect sends a DISCONNECT to a node and closes the connection, which it owns from here on.
func (ls *loopState) disconnect(conn *event.Conn) {
	if conn.Write(mqtt.ClientDisconnect(0)) != nil {
		conn.Close()
		return
	}
	conn.CloseWrite()
	limit := ls.g.cfg.ConnackTimeout
	if ls.closing {
		limit = min(limit, ls.g.lingerTime)
	}
	ls.linger(&lingeringConn{ls: ls, conn: conn}, limit)
}

// leaveRefused gives a node that has refused a device the time to close first, which it must do (3.1.1 [MQTT-3.2.2-5], 5.0 [MQTT-3.2.2-7]). Otherwise each
// refused device would take a source port for a minute. The connection belongs to ls from here on.
func (ls *loopState) leaveRefused(conn *event.Conn) {
	if ls.closing || len(ls.lingering) >= maxLingering {
		conn.Close()
		return
	}
	rules := relay.DefaultRules()
	if ls.g.rules != nil {
		rules = *ls.g.rules
	}
	ls.linger(&lingeringConn{ls: ls, conn: conn, refused: true}, rules.NodeWait)
}

// keepNode gives a slow node more time to read the DISCONNECT of a session that has ended. It reports whether it owns the
// connection from here on.
func (g *Gateway) keepNode(node relay.SlowNode) bool {
	ls := g.loops[node.Conn.Loop().Index()]
	if ls.closing || len(ls.lingering) >= maxLingering {
		return false
	}
	ls.linger(&lingeringConn{ls: ls, conn: node.Conn}, g.cfg.ConnackTimeout)
	return true
}

// linger waits until the node has closed, for this long at most.
func (ls *loopState) linger(p *lingeringConn, limit time.Duration) {
	p.timer.Fire = p.close
	ls.lingering[p] = struct{}{}
	ls.g.pending.Add(1)
	ls.loop.Arm(&p.timer, ls.loop.Now().Add(limit))
	p.conn.SetHandler(p)
}

// Ready implements event.Handler.
func (p *lingeringConn) Ready(_ *event.Conn, _ event.Events) {
	if drain(p.ls.loop, p.conn, &p.read) {
		p.close()
	}
}

func (p *lingeringConn) close() {
	if _, ok := p.ls.lingering[p]; !ok {
		return
	}
	p.ls.loop.Disarm(&p.timer)
	if p.refused {
		p.conn.Retire()
	} else {
		p.conn.Close()
	}
	delete(p.ls.lingering, p)
	p.ls.g.pending.Done()
}

// drain reads and drops what has come. It returns true when there is no reason to read on: the stream has ended or broken, or maxLingerBytes have
// come.
func drain(l *event.Loop, c *event.Conn, total *int) (over bool) {
	for *total < maxLingerBytes {
		n, err := c.Read(l.Buffer())
		if n == 0 {
			return !errors.Is(err, event.ErrAgain)
		}
		*total += n
	}
	return true
}
