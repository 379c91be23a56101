//go:build linux

package main

import (
	"io"
	"strconv"

	"golang.org/x/sys/unix"

	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// Bounds of what a peer may send, in bytes.
const (
	maxConnect = 64 << 10
	maxPacket  = maxSize + 1024 // a whole packet, where one is needed; a PUBLISH that is not echoed may have any length
	maxHeld    = 256 << 10      // answers that wait; beyond it nothing is read
)

// peer is one connection of the broker.
type peer struct {
	conn
	a          *acceptor
	stage      stage
	version    mqtt.Version
	subscribed bool
	will       bool
	paused     bool
	in         []byte // start of a packet that is not complete
	skip       int    // bytes of a PUBLISH that are still to come and not looked at
}

func (p *peer) expired() { p.end(failTimeout) }

// end closes the connection and counts why.
func (p *peer) end(why string) {
	a := p.a
	p.close()
	switch {
	case p.stage != stageUp:
		a.seen.Refused++
	case why == "":
		a.seen.Sessions--
		a.seen.Disconnects++
	default:
		a.seen.Sessions--
		a.seen.Dropped++
		if p.will {
			a.seen.WillsDue++
		}
		if why == failProtocol {
			a.seen.Violations++
		}
	}
	if cap(p.in) <= 4096 {
		a.free = append(a.free, p)
	}
	if a.mask != unix.EPOLLIN {
		a.disarm()
		_ = a.watch()
	}
}

// ready reads what there is, like session.ready.
func (p *peer) ready(uint32) {
	if p.paused {
		if p.broken == nil && len(p.held) > 0 {
			return
		}
		p.paused = false
		_ = p.watch()
	}
	buf := p.l.buf
	for {
		if p.stage == stageTLS {
			done, err := p.top.(*tlsLayer).resume()
			switch {
			case !done:
				return
			case err != nil:
				p.end(failTLS)
				return
			}
			p.stage = stageConnect
		}
		n, err := p.read(buf)
		switch {
		case err == errAgain:
			return
		case err == io.EOF:
			p.end(failClosed)
			return
		case err != nil:
			p.end(failIO)
			return
		}
		p.take(buf[:n])
		if !p.isOpen {
			return
		}
		if len(p.held) > maxHeld {
			p.paused = true
			p.pause()
			return
		}
		if p.top == nil && n < len(buf) {
			return
		}
	}
}

// take handles the packets in chunk, keeps what is not complete, and sends all answers with one write.
func (p *peer) take(chunk []byte) {
	p.l.out = p.l.out[:0]
	if len(p.in) > 0 {
		p.in = append(p.in, chunk...)
		chunk = p.in
	}
	for len(chunk) > 0 {
		if p.skip > 0 {
			n := min(p.skip, len(chunk))
			p.skip -= n
			chunk = chunk[n:]
			continue
		}
		n, end := p.packet(chunk)
		if end != going {
			_ = p.write(p.l.out) // a refusal
			p.end(string(end))
			return
		}
		if n == 0 {
			break
		}
		chunk = chunk[n:]
	}
	if len(chunk) > 0 || len(p.in) > 0 {
		p.in = append(p.in[:0], chunk...)
	}
	if len(p.l.out) > 0 {
		if err := p.write(p.l.out); err != nil {
			p.end(kindOf(err))
		}
	}
}

// ending is why a connection is closed after a packet: a kind of failure, "" for DISCONNECT.
type ending string

const going ending = "going"

// packet handles the packet that b begins with and returns how many bytes are done with, 0 when more must come.
func (p *peer) packet(b []byte) (n int, end ending) {
	if p.stage == stageConnect {
		return p.connect(b)
	}
	if mqtt.TypeOf(b[0]) == mqtt.PUBLISH && !(p.subscribed && p.a.b.echo) {
		return p.publish(b)
	}
	total, ok, err := mqtt.PacketLength(b, maxPacket)
	if err != nil {
		return 0, failProtocol
	}
	if !ok || total > len(b) {
		return 0, going
	}
	out := p.l.out
	switch t := mqtt.TypeOf(b[0]); t {
	case mqtt.PUBLISH:
		return p.publish(b[:total])
	case mqtt.PUBREL:
		if total < 4 {
			return 0, failProtocol
		}
		id, _ := mqtt.ParseAck(b[:total])
		out = mqtt.AppendAck(out, mqtt.PUBCOMP, id)
	case mqtt.PINGREQ:
		p.a.seen.Pings++
		out = append(out, byte(mqtt.PINGRESP)<<4, 0)
	case mqtt.SUBSCRIBE, mqtt.UNSUBSCRIBE:
		return p.subscribe(b[:total])
	case mqtt.DISCONNECT:
		return 0, ""
	case mqtt.PUBACK, mqtt.PUBREC, mqtt.PUBCOMP:
	default:
		return 0, failProtocol
	}
	p.l.out = out
	return total, going
}

func (p *peer) connect(b []byte) (n int, end ending) {
	total, err := mqtt.ConnectLength(b, maxConnect)
	if err == nil && (total == 0 || total > len(b)) {
		return 0, going
	}
	var c mqtt.Connect
	if err == nil {
		c, err = mqtt.ParseConnect(b[:total], false)
	}
	if err != nil {
		if refused, ok := err.(*mqtt.ParseError); ok {
			p.l.out = refused.AppendReply(p.l.out)
		}
		return 0, failProtocol
	}
	a, now := p.a, clock()
	p.disarm()
	p.stage, p.version, p.will = stageUp, c.Version, c.HasWill
	a.seen.Connects++
	a.seen.Sessions++
	a.seen.PeakSessions = max(a.seen.PeakSessions, a.seen.Sessions)
	a.node.connects.add(now)
	a.b.all.add(now)
	switch {
	case c.Version != mqtt.V5:
		p.l.out = append(p.l.out, byte(mqtt.CONNACK)<<4, 2, 0, mqtt.ReturnAccepted)
	case len(c.ClientID) > 0:
		p.l.out = append(p.l.out, byte(mqtt.CONNACK)<<4, 3, 0, mqtt.CodeSuccess, 0)
	default: // 5.0 §3.2.2.3.7
		assigned := packet.Properties{AssignedClientID: "auto-" + strconv.FormatUint(a.seen.Connects, 10)}
		p.l.out = packet.AppendAcceptance(p.l.out, c.Version, false, &assigned)
	}
	return total, going
}

// publish answers a PUBLISH as soon as its packet identifier is there, and skips the rest. A PUBLISH that is echoed
// must be whole.
func (p *peer) publish(b []byte) (n int, end ending) {
	total, known, err := mqtt.PacketLength(b, 0)
	n = min(total, len(b))
	m, ok := mqtt.ParsePublishHead(b[:n])
	switch {
	case err != nil, m.QoS == 3, known && !ok && n == total:
		return 0, failProtocol
	case !ok:
		return 0, going
	case m.QoS == 1:
		p.l.out = mqtt.AppendAck(p.l.out, mqtt.PUBACK, m.ID)
	case m.QoS == 2:
		p.l.out = mqtt.AppendAck(p.l.out, mqtt.PUBREC, m.ID)
	}
	p.a.seen.Messages++
	if p.subscribed && p.a.b.echo {
		p.a.seen.Echoed++
		// Payload begins with the properties of 5.0, so the form of 3.1.1 serves all versions.
		p.l.out = mqtt.AppendPublish(p.l.out, mqtt.V311, mqtt.Publish{Topic: m.Topic, Payload: m.Payload})
	}
	p.skip = total - n
	return n, going
}

// subscribe answers SUBSCRIBE, granting QoS 0 for each filter, and UNSUBSCRIBE (3.1.1 §3.8 to §3.11).
func (p *peer) subscribe(b []byte) (n int, end ending) {
	id, filters, ok := mqtt.ParseFilters(b, p.version)
	if !ok || len(filters) == 0 {
		return 0, failProtocol
	}
	answer := packet.Ack{Type: mqtt.UNSUBACK, ID: id, Codes: make([]byte, len(filters))}
	if mqtt.TypeOf(b[0]) == mqtt.SUBSCRIBE {
		answer.Type, p.subscribed = mqtt.SUBACK, true
		p.a.seen.Subscribes++
	}
	p.l.out = answer.Append(p.l.out, p.version)
	return len(b), going
}
