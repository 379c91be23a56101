package proxy

import (
	"bytes"
	"errors"

	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/relay"
)

// authBytes is how much a connection reads from one side in a row during authentication before other connections get their turn.
const authBytes = 64 << 10

// authenticate carries the packets of enhanced authentication (5.0 §4.12) in both directions until the CONNACK. The device gets the node's first AUTH
// now, so no other node can be tried after this.
func (p *pendingConn) authenticate() {
	u := &p.attempt
	p.stage = stageAuth
	p.ls.loop.Arm(&p.timer, p.deadline)
	u.answer = bytes.Clone(u.answer)
	early := p.early
	p.early = nil
	p.trace.Observe(relay.FromDevice, p.framer, early)
	p.framer.Feed(early, &p.ls.uncounted)
	_ = u.conn.Write(early) // reading the answer returns the error again
	if p.deviceEnded {
		u.conn.CloseWrite()
	}
	p.dev.Resume()
	u.conn.Resume() // more may have come than the answer holds
	p.passAuthentication()
}

// readAuthentication reads the node's next packets, unless the device has not taken the last ones yet.
func (p *pendingConn) readAuthentication() {
	conn := p.attempt.conn
	for left := authBytes; p.stage == stageAuth && p.dev.Held() == 0; {
		if left <= 0 {
			conn.Resume()
			return
		}
		buf := p.ls.loop.Buffer()
		n, err := conn.Read(buf)
		if n == 0 {
			if !errors.Is(err, event.ErrAgain) {
				p.abandonAttempt(attemptClosed)
				p.refuse(resultUnavailable)
			}
			return
		}
		left -= n
		p.attempt.answer = append(p.attempt.answer, buf[:n]...)
		p.passAuthentication()
	}
}

// passAuthentication passes all complete packets before the CONNACK to the device.
func (p *pendingConn) passAuthentication() {
	u := &p.attempt
	ahead, found := 0, false // length of the packets before the CONNACK
	var broken error
	for ahead < len(u.answer) && !found {
		rest := u.answer[ahead:]
		total, known, err := mqtt.PacketLength(rest, maxAnswerBytes)
		if broken = err; err != nil || !known || len(rest) < total {
			break
		}
		if found = mqtt.TypeOf(rest[0]) == mqtt.CONNACK; found {
			u.packetLen = total
		} else {
			ahead += total
		}
	}
	p.trace.Observe(relay.ToDevice, mqtt.Framer{}, u.answer[:ahead])
	if ahead > 0 && p.dev.Write(u.answer[:ahead]) != nil {
		p.abandonAttempt(attemptAbandoned)
		p.finish(resultHangup)
		return
	}
	u.answer = append(u.answer[:0], u.answer[ahead:]...)
	switch {
	case broken != nil:
		p.abandonAttempt(attemptBadAnswer)
		p.refuse(resultUnavailable)
	case found:
		p.authenticated()
	}
}

// authenticated acts on the CONNACK. Since no other node can be tried, the device also gets a CONNACK that says "cannot serve".
func (p *pendingConn) authenticated() {
	outcome := p.attempt.outcome(p.version)
	p.reportAttempt(outcome)
	if outcome == attemptAccepted {
		p.handOver()
		return
	}
	p.passRefusal()
}

// readAuthenticating passes on what the device sends, unless the node has not taken the last bytes yet.
func (p *pendingConn) readAuthenticating() {
	for left := authBytes; p.stage == stageAuth && !p.deviceEnded && p.attempt.conn.Held() == 0; {
		if left <= 0 {
			p.dev.Resume()
			return
		}
		buf := p.ls.loop.Buffer()
		n, err := p.dev.Read(buf)
		switch {
		case n > 0:
			left -= n
			p.trace.Observe(relay.FromDevice, p.framer, buf[:n])
			p.framer.Feed(buf[:n], &p.ls.uncounted)
			_ = p.attempt.conn.Write(buf[:n]) // reading the answer returns the error again
		case errors.Is(err, event.ErrAgain):
			return
		case endOfStream(err):
			p.deviceEnded = true
			p.attempt.conn.CloseWrite()
		default:
			p.deviceLeft(err)
		}
	}
}
