package retained

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// The markers are two retained messages that gateways leave at a broker.
const (
	endMarker      = "turnout/retained/end"
	wildcardMarker = "turnout/retained/wildcard/probe"
	wildcardFilter = "turnout/retained/wildcard/#"
)

const (
	answerWait = 3 * time.Second        // for the next packet
	quietTime  = 100 * time.Millisecond // ends a listing at a broker that denies the markers
	keepAlive  = 60                     // seconds; longer than a connection is idle
)

var errMarkerDenied = errors.New("the broker denies the topic " + endMarker)

// connection is a clean session at a broker, used by one goroutine.
type connection struct {
	socket  net.Conn
	in      *bufio.Reader
	out     []byte
	unwatch func() bool
	version mqtt.Version
	window  int // publishes in flight
	lastID  uint16
	awaited map[uint16]func(packet.Ack)

	hasMarker, listsWildcards bool
	batch                     []*call // gets the messages that arrive
	ended                     bool    // the end marker has arrived
}

// openConnection takes over the socket, and closes it when life ends.
func openConnection(life context.Context, socket net.Conn, login mqtt.Connect) (*connection, error) {
	login.CleanStart, login.KeepAlive = true, keepAlive
	c := &connection{
		socket: socket, in: bufio.NewReader(socket), version: login.Version, out: mqtt.AppendConnect(nil, login),
		awaited: map[uint16]func(packet.Ack){}, unwatch: context.AfterFunc(life, func() { _ = socket.Close() }),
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
	c.window = max(1, min(int(ack.ReceiveMaximum), maxBatch))
	return c, nil
}

// close does nothing for nil.
func (c *connection) close() {
	if c != nil {
		c.out = append(c.out[:0], byte(mqtt.DISCONNECT)<<4, 0)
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
		h, body, err := c.readPacket()
		switch {
		case err != nil:
		case time.Now().After(deadline):
			err = os.ErrDeadlineExceeded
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
	if !p.Retain || len(p.Payload) == 0 {
		return nil // a live message
	}
	m := Message{string(p.Topic), string(p.Payload), min(p.QoS, 1), string(p.Properties)}
	if m.Topic == endMarker {
		c.ended = true
		return nil
	}
	for _, call := range c.batch {
		if _, twice := call.listing.Messages[m.Topic]; twice || !matchesAny(call.Filters, m.Topic) {
			continue
		}
		if call.bytes += h.Length; call.bytes > MaxBytes || len(call.listing.Messages) == MaxMessages {
			call.err = errTooLarge
		} else {
			call.listing.Messages[m.Topic] = m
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

// probeMarkers finds out what the broker can list.
func (c *connection) probeMarkers() error {
	probe := &call{ctx: context.Background(), listing: Listing{Messages: map[string]Message{}}, Request: Request{
		Publish: []Message{{Topic: endMarker, Payload: "1", QoS: 1}, {Topic: wildcardMarker, Payload: "1", QoS: 1}},
		Filters: []string{wildcardFilter},
	}}
	c.hasMarker = true
	if err := c.publishAll(probe); err != nil {
		return err
	}
	if err := c.readUntil(c.isSettled); err != nil || probe.err != nil {
		return errMarkerDenied
	}
	err := c.listAll([]*call{probe})
	c.listsWildcards = len(probe.listing.Messages) > 0
	return err
}

// exchange answers a batch. After an error, the connection is of no more use.
func (c *connection) exchange(batch []*call) error {
	for _, call := range batch {
		if err := c.publishAll(call); err != nil {
			return err
		}
	}
	if slices.ContainsFunc(batch, func(call *call) bool { return len(call.Publish) > 0 }) {
		if err := c.readUntil(c.isSettled); err != nil {
			return err
		}
	}
	return c.listAll(batch)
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
			Topic: []byte(m.Topic), Payload: []byte(m.Payload), Properties: []byte(m.Properties), QoS: m.QoS, Retain: true,
		}
		if p.QoS > 0 {
			p.ID = c.expectAck(func(ack packet.Ack) {
				if ack.Code() >= 0x80 {
					call.err = fmt.Errorf("the broker refuses %.200q with code %#x", m.Topic, ack.Code())
				}
			})
		}
		c.out = p.Append(c.out, c.version)
	}
	return nil
}

func (c *connection) listAll(batch []*call) (err error) {
	c.batch, c.ended = batch, false
	defer func() { c.batch = nil }()
	var all []string
	for _, call := range batch {
		unlisted := func(filter string) { call.listing.Unlisted = append(call.listing.Unlisted, filter) }
		for _, filter := range call.Filters {
			if all = append(all, filter); !c.hasMarker || !c.listsWildcards && hasWildcard(filter) {
				unlisted(filter)
			}
		}
		if len(call.Filters) > 0 {
			c.sendFilters(mqtt.SUBSCRIBE, call.Filters, unlisted)
		}
	}
	switch denied := false; {
	case len(all) == 0:
		return nil
	case c.hasMarker:
		all = append(all, endMarker)
		c.sendFilters(mqtt.SUBSCRIBE, []string{endMarker}, func(string) { denied = true })
		if err = c.readUntil(func() bool { return denied || c.ended && c.isSettled() }); denied {
			err = errMarkerDenied
		}
	default:
		err = c.readUntil(func() bool { return c.isSettled() && errors.Is(c.awaitInput(quietTime), os.ErrDeadlineExceeded) })
	}
	if err != nil {
		return err
	}
	c.sendFilters(mqtt.UNSUBSCRIBE, all, func(string) {}) // the next batch reads the answer
	return c.flush()
}
