package proxy

import (
	"bytes"
	"errors"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/event"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// maxEarlyBytes is how much the gateway holds of what a device sends between its CONNECT and the CONNACK.
const maxEarlyBytes = 64 << 10

// expectConnect begins to read MQTT.
func (p *pendingConn) expectConnect() {
	p.stage = stageConnect
	p.dev.SetHandler(p)
	p.readConnect()
}

func (p *pendingConn) readConnect() { p.readUntil(p.parseConnect) }

// parseConnect parses the CONNECT once it is complete, and routes it.
func (p *pendingConn) parseConnect(b []byte) bool {
	total, err := mqtt.ConnectLength(b, p.g.cfg.MaxConnectBytes)
	if err != nil {
		p.badConnect(err)
		return true
	}
	if total == 0 || len(b) < total {
		return false
	}
	c, err := mqtt.ParseConnect(b[:total], p.g.cfg.Strict)
	if err != nil {
		if p.debugging() {
			p.packet = bytes.Clone(b[:total]) // for logEnd
		}
		p.badConnect(err)
		return true
	}
	p.packet, p.early, p.in = bytes.Clone(b[:total]), bytes.Clone(b[total:]), nil
	p.version, p.maxPacket, p.keepAlive = c.Version, c.MaximumPacketSize, c.KeepAlive
	p.username = shown(c.Username)
	p.persistent = c.SessionExpiry > 0 || c.Version != mqtt.V5 && !c.CleanStart
	p.clean, p.delayed = c.CleanStart, c.HasWill && c.Will.DelayInterval > 0
	if c.HasWill {
		p.will = fsm.DigestWill(c.Will.Topic, c.Will.Payload, c.Will.Retain)
	}
	p.begun = p.g.sessions.Clock.Next()
	p.stage, p.deadline = stageAttempt, p.ls.loop.Now().Add(p.g.cfg.ConnectTimeout)
	if p.chargeMemory() && p.route(&c) {
		p.connectInOrder()
	}
	return true
}

// badConnect refuses a CONNECT that cannot be parsed. The error knows the answer, if MQTT has one.
func (p *pendingConn) badConnect(err error) {
	var parse *mqtt.ParseError
	if !errors.As(err, &parse) {
		p.finish(resultHangup)
		return
	}
	p.why = parse.Detail
	p.refuseWith(parse.AppendReply(nil), result(parse.Reason))
}

// readEarly holds what the device sends before the CONNACK, which MQTT allows (3.1.1 §3.1.4). Reading also shows when the device breaks the
// connection. A device that only ended its stream still gets its answer.
func (p *pendingConn) readEarly() {
	for !p.deviceEnded && p.chargeMemory() {
		if len(p.early) >= maxEarlyBytes {
			return // the relay reads the rest
		}
		buf := p.ls.loop.Buffer()
		n, err := p.readDevice(buf[:min(len(buf), maxEarlyBytes-len(p.early))])
		if n == 0 {
			switch {
			case errors.Is(err, event.ErrAgain):
				p.chargeMemory()
			case endOfStream(err):
				p.deviceEnded = true // the relay reads the end again and passes it on
			default:
				p.deviceLeft(err)
			}
			return
		}
		p.early = append(p.early, buf[:n]...)
	}
}
