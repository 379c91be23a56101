package proxy

import (
	"bytes"
	"errors"
	"io"
	"net/netip"
	"os"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/cause"
	"github.com/turnout-mqtt/turnout/proxy/dial"
	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// Results of an attempt at a node, as metrics show them.
const (
	attemptAccepted    = "accepted"
	attemptRefused     = "refused"      // CONNACK with a code about the device
	attemptCannotServe = "cannot_serve" // CONNACK with a code about the node
	attemptDial        = "dial"
	attemptLocal       = "local"       // this gateway has no descriptor, port or memory for a dial
	attemptClosed      = "closed"      // the node closed before its CONNACK
	attemptTimeout     = "timeout"     // no CONNACK in time
	attemptBadAnswer   = "bad_answer"  // not MQTT, or another packet first
	attemptAbandoned   = "abandoned"   // the device left, the deadline for its CONNACK passed, or the gateway is closing
	attemptTLS         = "tls"         // handshake with the node
	attemptOverBudget  = "over_budget" // not begun: too many further attempts or dials at this cluster
)

// maxAnswerBytes is the largest CONNACK or AUTH that a node may send.
const maxAnswerBytes = 64 << 10

// attempt is one attempt at a broker node.
type attempt struct {
	race     *dial.Race     // while the addresses of a name are dialed; conn is nil meanwhile
	resolved netip.AddrPort // the address that won the race

	conn      *event.Conn // nil until the dial begins
	node      *fsm.Node   // nil: there is no attempt
	dialing   bool        // Retries.EndDial is due
	connected bool
	sent      bool      // the CONNECT was written, or is held until the socket takes it
	lastHeard time.Time // when the node last did something, or began to be waited for
	overdue   bool      // ConnackTimeout is over, and the gateway waits on because no other node may help
	err       error     // why the attempt failed; nil for a deadline
	slow      bool      // the deadline of the CONNACK passed after the node had been silent for long
	silent    bool      // the device left after the node had been silent for long
	// answer is what the node sent, beginning at a packet boundary. The first packet has packetLen bytes. It may point into the loop's buffer.
	answer    []byte
	packetLen int
	// serverKeepAlive replaces the keep alive of the CONNECT if the CONNACK has one (5.0 §3.2.2.3.14).
	serverKeepAlive    uint16
	hasServerKeepAlive bool
	// unparsed is set when the answer is a malformed CONNACK. The node may take the device for connected.
	unparsed bool
	// aboutDevice is set when the node cannot serve the device, and that may be about the device alone.
	aboutDevice bool
}

// packet returns the first packet of the answer.
func (u *attempt) packet() []byte { return u.answer[:u.packetLen] }

// add adds bytes from the node and reports whether the first packet is complete.
func (u *attempt) add(b []byte) (whole bool, err error) {
	kept := len(u.answer) > 0
	if kept {
		u.answer = append(u.answer, b...)
		b = u.answer
	}
	total, known, err := mqtt.PacketLength(b, maxAnswerBytes)
	switch {
	case err != nil:
		return false, err
	case known && len(b) >= total:
		u.answer, u.packetLen = b, total
		return true, nil
	case !kept:
		u.answer = bytes.Clone(b)
	}
	return false, nil
}

// outcome reads the node's first packet. It returns "" for AUTH (5.0 §3.15) and attemptBadAnswer for a packet that may not come first.
func (u *attempt) outcome(v mqtt.Version) string {
	switch mqtt.TypeOf(u.answer[0]) {
	case mqtt.AUTH:
		if v == mqtt.V5 {
			return ""
		}
	case mqtt.CONNACK:
		c, err := mqtt.ParseConnack(u.packet(), v)
		switch {
		case err == nil && c.CannotServe():
			u.aboutDevice = c.MayConcernClient()
			return attemptCannotServe
		case err == nil && c.Success():
			u.serverKeepAlive, u.hasServerKeepAlive = c.ServerKeepAlive, c.HasServerKeepAlive
			return attemptAccepted
		}
		u.unparsed = err != nil
		return attemptRefused // includes a malformed CONNACK, which the device may understand
	}
	return attemptBadAnswer
}

// dialOutcome returns the result of a failed dial: attemptLocal when this gateway lacks a resource, else attemptDial.
func dialOutcome(err error) string {
	if cause.LacksResources(err) {
		return attemptLocal
	}
	return attemptDial
}

// reportAttempt tells health and metrics how the attempt went.
func (p *pendingConn) reportAttempt(outcome string) {
	p.countAttempt(outcome)
	defer p.noteTry(p.attempt.node, outcome) // when health knows the cause
	id := p.attempt.node.ID
	if outcome != attemptDial && outcome != attemptLocal && p.attempt.node == p.decision.Home() {
		p.declined = true
	}
	p.ignored = p.ignored || p.attempt.silent || outcome == attemptTimeout
	switch outcome {
	case attemptDial:
		p.explainFailure(outcome)
		p.g.health.Failed(id)
	case attemptCannotServe, attemptTimeout, attemptTLS:
		p.explainFailure(outcome)
		if p.attempt.aboutDevice {
			p.g.health.Released(id) // devices over their quota must not keep the others from home; an answer costs them little time
			return
		}
		p.g.health.Doubted(id, p.identifyDevice())
	case attemptAccepted, attemptRefused:
		if p.attempt.overdue {
			p.g.health.Released(id) // a slow node is neither failing nor able to help devices of others
			return
		}
		p.g.health.Succeeded(id)
	default:
		// A close before the CONNACK may be about this device only, and a lack of ports or descriptors is not the node's fault. Neither may keep
		// other devices away.
		if outcome != attemptAbandoned || p.attempt.silent || p.attempt.slow {
			p.explainFailure(outcome)
		}
		if p.attempt.silent {
			p.g.health.Doubted(id, p.identifyDevice())
			return
		}
		p.g.health.Released(id)
		if p.attempt.slow {
			p.g.health.NoteSlow(id)
		}
	}
}

// nodeWasSilent reports whether the node let a device that left wait for half of the time that it may take. Devices often give up before the gateway
// does, so a frozen node would otherwise never be noticed. While the name of the node is looked up, and after its first AUTH, it may not be the node
// that is slow.
func (p *pendingConn) nodeWasSilent() bool {
	u := &p.attempt
	if u.race != nil {
		return u.race.SilentFor(p.g.cfg.DialTimeout / 2)
	}
	if p.stage != stageAttempt || u.node == nil || u.conn == nil {
		return false
	}
	patience := p.g.cfg.DialTimeout
	if u.connected {
		patience = p.g.cfg.ConnackTimeout
	}
	if p.ls.loop.Now().Sub(u.lastHeard) < patience/2 {
		return false
	}
	// This gateway may itself have been frozen, so look at what the node did meanwhile.
	switch {
	case !u.connected:
		return !u.conn.Connected() && u.conn.Err() == nil
	case u.sent:
		_, err := u.conn.Read(p.ls.loop.Buffer())
		return errors.Is(err, event.ErrAgain)
	}
	return true
}

// countAttempt counts an attempt. Each loop keeps the counters that it uses. An attempt at a cluster that was removed meanwhile counts as
// removedCluster, because nothing would delete a new counter for it.
func (p *pendingConn) countAttempt(outcome string) {
	key := attemptKey{p.decision.Cluster.ID, outcome}
	c, ok := p.ls.attempts[key]
	if !ok {
		p.ls.sweep()
		name := string(p.decision.Cluster.Name)
		if p.g.tables.Topology().ClusterByID(key.cluster) == nil {
			name = removedCluster
		}
		c = p.g.metrics.attempts.WithLabelValues(name, outcome)
		p.ls.attempts[key] = c
	}
	c.Inc()
}

// explainFailure keeps and logs why the current attempt failed. If the node has other addresses, the next devices
// try those first.
func (p *pendingConn) explainFailure(outcome string) {
	u, cluster := &p.attempt, p.decision.Cluster
	if u.resolved.IsValid() && !u.aboutDevice && outcome != attemptClosed { // a close may be about the device, too
		p.g.brokers.Names.Demote(u.node.Address, u.resolved)
	}
	sent := u.sent && u.connected
	device, sender := p.identifyDevice(), p.identifySender()
	found, unknown := p.g.health.RecordCause(u.node.ID, device, sender, outcome, sent, func() cause.Cause {
		return cause.Node(u.failureError(outcome), u.describeLink(cluster))
	})
	if unknown {
		p.g.log.Warn("broker node cannot be used", "cluster", string(cluster.Name), "node", string(u.node.Name), "address", u.node.Address,
			"reason", string(found.Reason), "cause", found.Text)
	}
}

// failureError returns the error behind a failed attempt, in terms of package cause.
func (u *attempt) failureError(outcome string) error {
	switch {
	case outcome == attemptClosed && len(u.answer) > 0:
		return cause.WrongAnswer(u.answer)
	case u.err != nil:
		return u.err
	case u.race != nil:
		return u.race.Err()
	case outcome == attemptCannotServe:
		return cause.ErrCannotServe
	case outcome == attemptClosed:
		return io.EOF
	case outcome == attemptBadAnswer:
		return cause.WrongAnswer(u.answer)
	}
	return os.ErrDeadlineExceeded // of the attempt, or of the device's patience
}

// describeLink describes the connection to the node.
func (u *attempt) describeLink(c *fsm.Cluster) cause.Link {
	l := cause.Link{Address: u.node.Address, TLS: c.Spec.TLS != nil, ProxyHeader: c.Spec.ProxyProtocol != fsm.ProxyNone}
	l.Resolved = u.resolved
	if l.TLS {
		l.ServerName = c.Spec.TLS.ServerName
	}
	switch {
	case u.sent && u.connected:
		l.Step = cause.Asking
	case u.connected:
		l.Step = cause.Securing
	}
	return l
}
