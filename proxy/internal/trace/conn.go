package trace

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// The directions, numbered as in package relay.
const (
	FromClient = 0
	ToClient   = 1
)

// A trace reads only the beginning of a large packet.
const (
	maxPublishHead = 8 << 10
	maxOtherHead   = 64 << 10
)

// Client describes the connection of a device or an application.
type Client struct {
	Key      fsm.DeviceKey   // of an application: its client identifier
	Cluster  fsm.ClusterName // the device's own, also at a standby; empty for applications, and before routing
	Listener string
	Remote   netip.AddrPort
	Version  mqtt.Version
}

// Conn turns the bytes of one connection into lines. Observe, ObserveOwn, Note and Close do nothing on nil.
type Conn struct {
	hub    *Hub
	client Client
	traced atomic.Bool // traces is not empty

	mu      sync.Mutex
	traces  []*trace
	partial [2]partial
}

// partial is the packet under way in one direction.
type partial struct {
	head   []byte
	size   int  // bytes so far
	missed bool // its beginning was not seen, or it is not MQTT
}

// NewConn returns a Conn that no trace follows yet.
func (h *Hub) NewConn(c Client) *Conn {
	c.Remote = netip.AddrPortFrom(c.Remote.Addr().Unmap(), c.Remote.Port())
	return &Conn{hub: h, client: c}
}

// Traced reports whether a trace follows the connection.
func (c *Conn) Traced() bool { return c != nil && c.traced.Load() }

// Begin joins the traces that cover a new connection, and shows them its CONNECT.
func (c *Conn) Begin(connect []byte, at time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.joinTraces("new connection", at.UnixNano())
	c.addPacket(Line{Time: at.UnixNano()}, FromClient, connect, len(connect))
}

// Attach joins the traces that cover a running connection and do not follow it yet.
func (c *Conn) Attach() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.joinTraces("already connected", 0)
}

// Observe takes the next bytes of one direction. f stands at the beginning of the chunk.
func (c *Conn) Observe(direction int, f mqtt.Framer, chunk []byte) {
	if !c.Traced() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	p := &c.partial[direction]
	for len(chunk) > 0 && len(c.traces) > 0 {
		late := p.size == 0 && !f.AtBoundary()
		part := chunk[:f.Next(chunk)]
		chunk = chunk[len(part):]
		switch {
		case p.missed:
		case f.Broken():
			*p = partial{missed: true}
			c.addRemark(kindGap, "the bytes "+nameDirection(direction)+" are not MQTT; no more of them are shown")
		case late:
			p.missed = true
			c.addRemark(kindGap, "the trace began inside a packet "+nameDirection(direction)+", which is not shown")
		case p.size == 0 && f.AtBoundary():
			c.addPacket(Line{}, direction, part, len(part))
		default:
			if p.appendPart(part); f.AtBoundary() {
				c.addPacket(Line{}, direction, p.head, p.size)
			}
		}
		if f.AtBoundary() {
			*p = partial{head: p.head[:0]}
		}
	}
}

func (p *partial) appendPart(part []byte) {
	if p.size += len(part); len(p.head) == 0 {
		p.head, part = append(p.head, part[0]), part[1:]
	}
	p.head = append(p.head, part[:min(len(part), limitHead(p.head[0])-len(p.head))]...)
}

func limitHead(first byte) int {
	if mqtt.TypeOf(first) == mqtt.PUBLISH {
		return maxPublishHead
	}
	return maxOtherHead
}

func nameDirection(direction int) string {
	return [...]string{"from the client", "to the client"}[direction]
}

// ObserveOwn shows a whole packet that neither the client nor its broker sent.
func (c *Conn) ObserveOwn(direction int, packet []byte) {
	if c.Traced() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.addPacket(Line{Text: "sent by the gateway"}, direction, packet, len(packet))
	}
}

// Note shows what the gateway did with the connection.
func (c *Conn) Note(text string) {
	if c.Traced() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.addRemark(kindNote, text)
	}
}

// Close shows a last note, and leaves all traces.
func (c *Conn) Close(text string) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for direction, p := range c.partial {
		if p.size > 0 {
			const format = "a %s %s was cut off after %d bytes"
			c.addRemark(kindNote, fmt.Sprintf(format, mqtt.TypeOf(p.head[0]), nameDirection(direction), p.size))
		}
	}
	c.addRemark(kindNote, text)
	for _, t := range c.traces {
		t.removeConn(c)
	}
	c.setTraces(nil)
}

func (c *Conn) detach(t *trace) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.setTraces(slices.DeleteFunc(c.traces, func(other *trace) bool { return other == t }))
}

// The callers of the following methods hold c.mu.

func (c *Conn) setTraces(traces []*trace) {
	if c.traces = traces; len(traces) == 0 {
		c.partial = [2]partial{}
	}
	c.traced.Store(len(traces) > 0)
}

func (c *Conn) joinTraces(state string, at int64) {
	for _, t := range c.hub.listTraces() {
		if t.request.Covers(&c.client) && t.addConn(c) {
			c.setTraces(append(c.traces, t))
			text := fmt.Sprintf("%s: listener %s, MQTT %s", state, c.client.Listener, c.client.Version)
			if c.client.Cluster != "" { // tenants can share a key
				text += ", cluster " + string(c.client.Cluster)
			}
			t.addLine(true, func() Line { return c.stampLine(Line{Time: at, Kind: kindNote, Text: text}) })
		}
	}
}

func (c *Conn) addRemark(kind, text string) {
	for _, t := range c.traces {
		t.addLine(true, func() Line { return c.stampLine(Line{Kind: kind, Text: cleanText([]byte(text))}) })
	}
}

func (c *Conn) addPacket(base Line, direction int, head []byte, size int) {
	typ := mqtt.TypeOf(head[0])
	for _, t := range c.traces {
		t.addLine(typ == mqtt.CONNECT || typ == mqtt.CONNACK || typ == mqtt.DISCONNECT, func() Line {
			l := redactPacket(head[:min(len(head), limitHead(head[0]))], size, c.client.Version, t.request.Payloads)
			l.Time, l.Text, l.ToClient = base.Time, cmp.Or(l.Text, base.Text), direction == ToClient
			return c.stampLine(l)
		})
	}
}

func (c *Conn) stampLine(l Line) Line {
	l.Time = cmp.Or(l.Time, time.Now().UnixNano())
	l.Remote, l.Cluster, l.Protocol = c.client.Remote.String(), c.client.Cluster, c.client.Version.String()
	return l
}
