package proxy

import (
	"bytes"
	"crypto/tls"
	"errors"
	"net/netip"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/cause"
	"github.com/turnout-mqtt/turnout/proxy/dial"
	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/proxyheader"
)

// connectToNode begins with the first candidate.
func (p *pendingConn) connectToNode() {
	if !p.awaitSubscribers() {
		p.tryNext()
	}
	if p.stage == stageAttempt {
		p.dev.Resume()
	}
}

// tryNext tries the next candidate and refuses the device when none is left. It postpones a node that is cooling down, that another device is
// probing, or that takes no more devices for the moment because it has just recovered.
func (p *pendingConn) tryNext() {
	d, cluster := &p.decision, p.decision.Cluster.ID
	for nodes := d.Candidates(); p.tried < len(nodes); {
		node := nodes[p.tried]
		if !p.g.health.Allow(node.ID) && p.tried < len(nodes)-1 && p.postponed < len(nodes) {
			d.Postpone(p.tried)
			p.postponed++
			continue
		}
		p.tried++
		if p.attempts == 0 {
			p.g.retries.First(cluster)
		} else if !p.g.retries.Further(cluster) {
			p.g.health.Released(node.ID)
			p.countAttempt(attemptOverBudget)
			p.noteTry(node, attemptOverBudget)
			break
		}
		if !p.g.retries.BeginDial(cluster) {
			p.g.health.Released(node.ID)
			p.countAttempt(attemptOverBudget)
			p.noteTry(node, attemptOverBudget)
			break
		}
		if reached := p.g.admission.AdmitToNode(p.ls.loop.Now(), cluster, node.ID); reached != "" {
			p.g.retries.EndDial(cluster)
			p.g.health.Released(node.ID)
			p.refuse(result(reached))
			return
		}
		p.attempts++
		p.attempt = attempt{node: node, dialing: true}
		p.arm(p.g.cfg.DialTimeout)
		if p.resolveAndDial() {
			return
		}
	}
	p.unavailable()
}

// resolveAndDial begins to connect to the node. It returns false when the attempt has already failed.
func (p *pendingConn) resolveAndDial() bool {
	address := p.attempt.node.Address
	to, literal := dial.Literal(address)
	if !literal {
		p.attempt.race = p.g.brokers.Names.StartRace(p.ls.loop, address, p.deadlineIn(p.g.cfg.DialTimeout), p)
		return true
	}
	conn, err := p.ls.dial(to, p)
	if err != nil {
		p.attempt.err = err
		p.abandonAttempt(dialOutcome(err))
		return false
	}
	p.useConnection(conn)
	return true
}

// DialAddress implements dial.RaceOwner.
func (p *pendingConn) DialAddress(to netip.AddrPort, h event.Handler) (*event.Conn, error) {
	return p.ls.dial(to, h)
}

// RaceEnded implements dial.RaceOwner.
func (p *pendingConn) RaceEnded(conn *event.Conn, to netip.AddrPort, err error) {
	p.attempt.race, p.attempt.resolved = nil, to
	if err != nil {
		p.attemptFailed(dialOutcome(err), err)
		return
	}
	conn.SetHandler(p)
	p.useConnection(conn)
}

// useConnection gives the attempt its connection, which may still be connecting.
func (p *pendingConn) useConnection(conn *event.Conn) {
	p.attempt.conn, p.attempt.lastHeard = conn, p.ls.loop.Now()
	spec := &p.decision.Cluster.Spec
	if spec.ProxyProtocol != "" {
		_ = conn.Write(proxyheader.Append(nil, p.deviceAddr(), p.listener.destination(), p.tls)) // the next call returns the error again
	}
	if spec.TLS == nil {
		p.sendConnect()
	}
	if conn.Connected() {
		p.connected()
	}
}

// connected is called once for each attempt, when the node has accepted the connection.
func (p *pendingConn) connected() {
	u := &p.attempt
	u.connected, u.lastHeard = true, p.ls.loop.Now()
	p.endDial()
	p.arm(p.g.cfg.ConnackTimeout)
	if p.decision.Cluster.Spec.TLS == nil {
		return
	}
	config, err := p.g.brokers.TLS.Config(p.decision.Cluster.ID, *p.decision.Cluster.Spec.TLS, u.node.Address)
	if err != nil {
		p.attemptFailed(attemptTLS, &cause.CAError{Err: err})
		return
	}
	conn, movable := u.conn, p.decision.Cluster.Spec.TLS.HandOver
	conn.StartMovableTLS(config, false, movable, p.deadline, func(_ *tls.ConnectionState, err error) { // the timer ends it earlier if another node may help
		switch {
		case p.attempt.conn != conn:
		case errors.Is(err, event.ErrHandshakeTimeout):
			p.expired()
		case err != nil:
			p.attemptFailed(attemptTLS, err)
		default:
			p.sendConnect()
		}
	})
}

// endDial ends the dial in the budget, once for each attempt.
func (p *pendingConn) endDial() {
	if p.attempt.dialing {
		p.attempt.dialing = false
		p.g.retries.EndDial(p.decision.Cluster.ID)
	}
}

// sendConnect passes the CONNECT to the node, exactly as the device sent it.
func (p *pendingConn) sendConnect() {
	p.attempt.sent, p.attempt.lastHeard = true, p.ls.loop.Now() // after the TLS handshake, if there is one
	_ = p.attempt.conn.Write(p.packet)                          // reading the answer returns the error again
}

// upstreamReady handles an event of the connection to the node.
func (p *pendingConn) upstreamReady(ev event.Events) {
	u := &p.attempt
	switch {
	case p.stage == stageAuth:
		if ev&event.Writable != 0 {
			p.dev.Resume()
		}
		p.readAuthentication()
		return
	case !u.connected && u.conn.Connected():
		p.connected()
	case !u.connected && u.conn.Err() != nil:
		p.attemptFailed(dialOutcome(u.conn.Err()), u.conn.Err())
		return
	}
	if p.stage == stageAttempt && u.sent && ev&event.Readable != 0 {
		p.readAnswer()
	}
}

// readAnswer reads the node's first packet.
func (p *pendingConn) readAnswer() {
	conn := p.attempt.conn
	for p.attempt.conn == conn {
		buf := p.ls.loop.Buffer()
		n, err := conn.Read(buf)
		if n == 0 {
			if !errors.Is(err, event.ErrAgain) {
				p.attemptFailed(attemptClosed, err)
			}
			return
		}
		p.attempt.lastHeard = p.ls.loop.Now()
		switch whole, err := p.attempt.add(buf[:n]); {
		case err != nil:
			p.attemptFailed(attemptBadAnswer, cause.WrongAnswer(buf[:n]))
		case whole:
			p.handleAnswer()
			return
		}
	}
}

// handleAnswer acts on the node's first packet.
func (p *pendingConn) handleAnswer() {
	u := &p.attempt
	switch outcome := u.outcome(p.version); outcome {
	case "":
		p.g.health.Released(u.node.ID) // the node works; how long authentication takes depends on the device
		p.authenticate()
	case attemptAccepted:
		p.reportAttempt(outcome)
		p.handOver()
	case attemptRefused:
		p.reportAttempt(outcome)
		p.passRefusal()
	case attemptCannotServe:
		p.reportAttempt(outcome)
		p.lastRefusal = bytes.Clone(u.packet())
		p.ls.leaveRefused(u.conn)
		p.attempt = attempt{}
		p.tryNext()
	default:
		p.attemptFailed(outcome, cause.WrongAnswer(u.answer))
	}
}

// maxCloses is how many nodes may close the connection instead of answering the CONNECT before the gateway does the same. Brokers close it when they
// do not like the CONNECT (3.1.1 [MQTT-3.1.4-1]), so a second node is asked only in case the first one was stopping. Nodes that serve
// nobody do not count: they may be full.
const maxCloses = 2

// attemptFailed ends an attempt because of err, nil for a deadline, and tries the next node.
func (p *pendingConn) attemptFailed(outcome string, err error) {
	p.attempt.err = err
	node := p.attempt.node.ID
	p.abandonAttempt(outcome)
	if outcome == attemptClosed {
		p.closed = true
		if !p.g.health.ServesNobody(node) {
			p.closes++
		}
	}
	if p.closes == maxCloses {
		p.unavailable()
		return
	}
	p.tryNext()
}

// attemptExpired ends an attempt that took too long. If no other node may help, the node that has the connection may take until the deadline.
func (p *pendingConn) attemptExpired() {
	switch {
	case !p.attempt.connected:
		p.attemptFailed(attemptDial, nil)
	case p.otherNodeMayHelp():
		p.attemptFailed(attemptTimeout, nil)
	default:
		p.attempt.overdue = true
		p.ls.loop.Arm(&p.timer, p.deadline)
	}
}

// otherNodeMayHelp reports whether there is another node to try whose last attempt neither failed nor took too long. That node is the next candidate
// then.
func (p *pendingConn) otherNodeMayHelp() bool {
	nodes := p.decision.Candidates()
	for range nodes[p.tried:] {
		if !p.g.health.Unproven(nodes[p.tried].ID) {
			return true
		}
		p.decision.Postpone(p.tried)
	}
	return false
}

// abandonAttempt ends the current attempt, if there is one. A node that has the whole CONNECT gets a DISCONNECT, so that it does not publish the
// device's will; loopState.disconnect then owns the connection to it.
func (p *pendingConn) abandonAttempt(outcome string) {
	u := p.attempt
	if u.node == nil {
		return
	}
	p.endDial()
	p.reportAttempt(outcome)
	p.attempt = attempt{}
	switch {
	case u.race != nil:
		u.race.Cancel()
	case u.conn == nil:
	// Held sends a CONNECT that waits in a batch, so u.connected may lag. During AUTH, held bytes came after the CONNECT.
	case u.sent && (u.conn.Held() == 0 || p.stage == stageAuth) && u.conn.Connected():
		p.ls.disconnect(u.conn)
	default:
		u.conn.Close() // the node does not have the whole CONNECT, so there is no will
	}
}

// unavailable refuses the device because no node could serve it. If a node gave a reason, the device gets the last one. If a node closed the
// connection without a word, so does the gateway.
func (p *pendingConn) unavailable() {
	switch {
	case len(p.lastRefusal) > 0:
		p.refuseWith(p.lastRefusal, resultUnavailable)
	case p.closed:
		p.finish(resultBrokerClosed)
	default:
		p.refuse(resultUnavailable)
	}
}

// passRefusal passes a broker's refusal to the device as it is.
func (p *pendingConn) passRefusal() {
	u := p.attempt
	p.attempt = attempt{}
	if u.unparsed {
		p.ls.disconnect(u.conn) // the node may have accepted the device
	} else {
		p.ls.leaveRefused(u.conn)
	}
	p.refuseWith(u.packet(), resultBroker) // may point into the loop's buffer, so nothing may be read before this
}

// arm sets the timer for a step that may take d.
func (p *pendingConn) arm(d time.Duration) { p.ls.loop.Arm(&p.timer, p.deadlineIn(d)) }

// deadlineIn returns the time in d from now, but not later than the deadline of the CONNACK.
func (p *pendingConn) deadlineIn(d time.Duration) time.Time {
	if t := p.ls.loop.Now().Add(d); t.Before(p.deadline) {
		return t
	}
	return p.deadline
}
