package retained

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

const (
	answerWait = 3 * time.Second        // for the next packet
	quietTime  = 100 * time.Millisecond // ends a listing at a broker that denies the markers
	keepAlive  = 60                     // seconds; longer than a connection is idle
)

// connection is a clean session at a broker, used by one goroutine.
type connection struct {
	socket  net.Conn
	in      *bufio.Reader
	out     []byte
	unwatch func() bool
	version mqtt.Version
	window  int    // publishes in flight
	maxSize uint32 // of a packet; 0: the broker names no limit
	lastID  uint16
	awaited map[uint16]func(packet.Ack)
	opened  time.Time

	marker         string  // the topic of this connection's end marker; empty if the broker denies markers
	listsWildcards bool    // the broker sends retained messages for a filter with a wildcard
	groupSize      int     // the most calls that share a listing
	watching       []*call // the calls that look for the echoes of their publishes
	listing        *runningListing
}

// openConnection takes over the socket, and closes it when life ends.
func openConnection(life context.Context, socket net.Conn, login mqtt.Connect) (*connection, error) {
	login.CleanStart, login.KeepAlive = true, keepAlive
	c := &connection{
		socket: socket, in: bufio.NewReader(socket), version: login.Version, out: mqtt.AppendConnect(nil, login),
		awaited: map[uint16]func(packet.Ack){}, unwatch: context.AfterFunc(life, func() { _ = socket.Close() }),
		opened: time.Now(), groupSize: maxBatch,
	}
	h, body, err := c.readPacket()
	var ack mqtt.Connack
	if err == nil {
		ack, err = mqtt.ParseConnack(append(h.Append(nil), body...), c.version)
	}
	if err == nil && !ack.Success() {
		err = fmt.Errorf("the broker refuses the channel with code %#x", ack.Code)
	}
	if err != nil {
		c.close()
		return nil, fmt.Errorf("log in: %w", err)
	}
	c.window, c.maxSize = max(1, min(int(ack.ReceiveMaximum), maxBatch)), ack.MaximumPacketSize
	return c, nil
}

// close does nothing for nil.
func (c *connection) close() {
	if c != nil {
		if c.out = c.out[:0]; c.marker != "" {
			deletion := packet.Publish{Topic: []byte(c.marker), Retain: true}
			c.out = deletion.Append(c.out, c.version)
		}
		c.out = append(c.out, mqtt.ClientDisconnect(c.version)...)
		_ = c.flush() // a courtesy
		c.unwatch()
		_ = c.socket.Close()
	}
}

func (c *connection) flush() error {
	if len(c.out) == 0 {
		return nil
	}
	_ = c.socket.SetWriteDeadline(time.Now().Add(answerWait)) // Write reports a closed socket
	_, err := c.socket.Write(c.out)
	c.out = c.out[:0]
	return err
}

// awaitInput sends what is pending before it blocks.
func (c *connection) awaitInput(limit time.Duration) error {
	if c.in.Buffered() > 0 {
		return nil
	}
	if err := c.flush(); err != nil {
		return err
	}
	_ = c.socket.SetReadDeadline(time.Now().Add(limit)) // Peek reports a closed socket
	_, err := c.in.Peek(1)
	return err
}

// readPacket cuts a packet off that is too large for any device.
func (c *connection) readPacket() (h packet.Header, body []byte, err error) {
	if err := c.awaitInput(answerWait); err != nil {
		return h, nil, err
	}
	_ = c.socket.SetReadDeadline(time.Now().Add(answerWait))
	if h, err = packet.ReadHeader(c.in); err != nil {
		return h, nil, err
	}
	body = make([]byte, min(h.Length, MaxBytes))
	if _, err = io.ReadFull(c.in, body); err == nil {
		_, err = c.in.Discard(h.Length - len(body))
	}
	return h, body, err
}

// readUntil handles packets until done says so. Live messages must not keep it going for ever.
func (c *connection) readUntil(done func() bool) error {
	for deadline := time.Now().Add(idleTime); !done(); {
		if time.Now().After(deadline) {
			return os.ErrDeadlineExceeded
		}
		h, body, err := c.readPacket()
		switch {
		case err != nil:
		case h.Type() == mqtt.PUBLISH:
			err = c.receiveMessage(h, body)
		case h.Type() == mqtt.PUBACK, h.Type() == mqtt.SUBACK, h.Type() == mqtt.UNSUBACK:
			var ack packet.Ack
			if ack, err = packet.ParseAck(h, body, c.version); err == nil && c.awaited[ack.ID] != nil {
				c.awaited[ack.ID](ack)
				delete(c.awaited, ack.ID)
			}
		default:
			err = fmt.Errorf("the broker sent %v", h.Type())
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *connection) receiveMessage(h packet.Header, body []byte) error {
	p, err := packet.ParsePublish(h, body, c.version)
	if err != nil {
		return err
	}
	if p.QoS > 0 {
		c.out = mqtt.AppendAck(c.out, mqtt.PUBACK, p.ID)
	}
	m := Message{string(p.Topic), string(p.Payload), min(p.QoS, 1), string(p.Properties)}
	for _, call := range c.watching {
		call.listing.silent = slices.DeleteFunc(call.listing.silent, func(topic string) bool { return topic == m.Topic })
	}
	if c.listing != nil {
		c.listing.received++
		if p.Retain && m.Payload != "" { // anything else is a live message
			c.listing.addMessage(m, h.Length)
		}
	}
	return nil
}

// expectAck returns the identifier for a packet whose answer goes to handle.
func (c *connection) expectAck(handle func(packet.Ack)) uint16 {
	c.lastID = max(1, c.lastID+1)
	c.awaited[c.lastID] = handle
	return c.lastID
}

func (c *connection) isSettled() bool { return len(c.awaited) == 0 }

// sendFilters queues a SUBSCRIBE or an UNSUBSCRIBE.
func (c *connection) sendFilters(t mqtt.PacketType, filters []string, denied func(filter string)) {
	r := packet.Request{Type: t, ID: c.expectAck(func(ack packet.Ack) {
		for i, code := range ack.Codes[:min(len(ack.Codes), len(filters))] {
			if code >= 0x80 {
				denied(filters[i])
			}
		}
	})}
	for _, filter := range filters {
		r.Filters = append(r.Filters, packet.Filter{Text: filter, QoS: 1})
	}
	c.out = r.Append(c.out, c.version)
}

// exchange answers a batch. After an error, the connection is of no more use.
func (c *connection) exchange(batch []*call) error {
	defer func() { c.watching = nil }()
	for _, call := range batch {
		if call.watch {
			c.watchTopics(call)
		}
		if err := c.publishAll(call); err != nil {
			return err
		}
	}
	if slices.ContainsFunc(batch, func(call *call) bool { return len(call.Publish) > 0 }) {
		if err := c.readUntil(c.isSettled); err != nil {
			return err
		}
	}
	return c.listInGroups(batch)
}

// watchTopics subscribes to the topics of a call, to see on which of them a message arrives.
func (c *connection) watchTopics(call *call) {
	c.watching, call.listing.silent = append(c.watching, call), slices.Clone(call.Filters)
	c.sendFilters(mqtt.SUBSCRIBE, call.Filters, func(string) {})
	for _, topic := range call.Filters {
		if p := (packet.Publish{Topic: []byte(topic), Payload: []byte(testPayload)}); call.ping {
			c.out = p.Append(c.out, c.version)
		}
	}
}

func (c *connection) publishAll(call *call) error {
	for _, m := range call.Publish {
		if err := c.readUntil(func() bool { return len(c.awaited) < c.window }); err != nil {
			return err
		}
		if call.ctx.Err() != nil { // a newer value may be there by now
			call.err = call.ctx.Err()
			return nil
		}
		p := packet.Publish{
			Topic: []byte(m.Topic), Payload: []byte(m.Payload), Properties: []byte(m.Properties), QoS: m.QoS,
			Retain: !call.live,
		}
		if marked := p; call.needsMark(m) {
			marked.CutRetainedMark() // of an earlier copy
			if marked.MarkRetained(); c.maxSize == 0 || uint32(marked.Size(c.version)) <= c.maxSize {
				p = marked
			}
		}
		if p.QoS > 0 {
			p.ID = c.expectAck(func(ack packet.Ack) {
				if ack.Code() >= 0x80 {
					call.err = fmt.Errorf("%w %.200q with code %#x", errRefused, m.Topic, ack.Code())
				}
			})
		}
		c.out = p.Append(c.out, c.version)
	}
	return nil
}
