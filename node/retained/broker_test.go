package retained

import (
	"bufio"
	"context"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/proxy/application/packet"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
)

// quirks are the limits of a fakeBroker. Zero values mean no limit.
type quirks struct {
	queue     int      // messages that wait for one client; the oldest are dropped
	rate      int      // retained writes in a second; the others are acknowledged and dropped
	hidden    string   // a topic prefix that no client may read
	allowed   []string // if set, the only topic prefixes that clients may read
	refused   string   // a topic prefix that no client may write
	exactOnly bool     // a filter with a wildcard gets no retained messages
}

// fakeBroker handles retained messages as EMQX 5.8 does: it sends them some time after the SUBACK, and a live message
// that crosses an UNSUBSCRIBE keeps its retain flag. It needs simulated time.
type fakeBroker struct {
	mu sync.Mutex
	quirks
	values  map[string]string
	repeats []string // topics of the live messages that were marked as retained values
	marked  []string // topics of the retained messages with that mark
	clients []*fakeClient
	second  int64 // in which the broker has stored `writes` messages
	writes  int

	silentUntil  time.Time          // its packets wait until then
	afterPublish func(topic string) // runs under mu; may be nil
}

type fakeClient struct {
	socket  net.Conn
	out     chan []byte
	filters map[string]bool // false after the UNSUBSCRIBE
	queue   []packet.Publish
}

func (b *fakeBroker) dial(ctx context.Context) net.Conn {
	near, far := net.Pipe()
	c := &fakeClient{socket: far, out: make(chan []byte, 1<<16), filters: map[string]bool{}}
	b.change(func() { b.clients = append(b.clients, c) })
	go func() {
		for {
			select {
			case p := <-c.out:
				var silence time.Duration
				b.change(func() { silence = time.Until(b.silentUntil) })
				time.Sleep(silence)
				_, _ = far.Write(p)
			case <-ctx.Done():
				return
			}
		}
	}()
	go func() {
		for in := bufio.NewReader(far); ; {
			h, err := packet.ReadHeader(in)
			if err != nil {
				return
			}
			body, _ := packet.ReadBody(in, h)
			b.change(func() { b.handlePacket(c, h, body) })
		}
	}()
	return near
}

func (b *fakeBroker) change(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

func (b *fakeBroker) restartEmpty() {
	b.change(func() {
		for _, c := range b.clients {
			_ = c.socket.Close()
		}
		b.clients, b.values = nil, map[string]string{}
	})
}

// listValues returns the retained messages below a prefix.
func (b *fakeBroker) listValues(prefix string) (values map[string]string) {
	b.change(func() { values = maps.Clone(b.values) })
	maps.DeleteFunc(values, func(topic, _ string) bool { return !strings.HasPrefix(topic, prefix) })
	return values
}

func (b *fakeBroker) handlePacket(c *fakeClient, h packet.Header, body []byte) {
	switch h.Type() {
	case mqtt.CONNECT:
		c.out <- []byte{byte(mqtt.CONNACK) << 4, 3, 0, 0, 0}
	case mqtt.PUBLISH:
		p, _ := packet.ParsePublish(h, body, mqtt.V5)
		if b.refused != "" && strings.HasPrefix(string(p.Topic), b.refused) {
			c.out <- packet.Ack{Type: mqtt.PUBACK, ID: p.ID, Codes: []byte{mqtt.CodeNotAuthorized}}.Append(nil, mqtt.V5)
			return
		}
		if q := p; q.Retain && q.CutRetainedMark() {
			b.marked = append(b.marked, string(p.Topic))
		}
		if b.publish(p); p.QoS > 0 {
			c.out <- mqtt.AppendAck(nil, mqtt.PUBACK, p.ID)
		}
		if b.afterPublish != nil {
			b.afterPublish(string(p.Topic))
		}
	case mqtt.SUBSCRIBE, mqtt.UNSUBSCRIBE:
		r, _ := packet.ParseRequest(h, body, mqtt.V5)
		ack := packet.Ack{Type: h.Type() + 1, ID: r.ID, Codes: make([]byte, len(r.Filters))}
		c.out <- ack.Append(nil, mqtt.V5)
		for _, f := range r.Filters {
			if c.filters[f.Text] = h.Type() == mqtt.SUBSCRIBE; c.filters[f.Text] {
				b.queueRetained(c, f.Text)
			}
		}
	}
}

func (b *fakeBroker) publish(p packet.Publish) {
	topic := string(p.Topic)
	if now := time.Now().Unix(); now != b.second {
		b.second, b.writes = now, 0
	}
	if !p.Retain && p.CutRetainedMark() {
		b.repeats = append(b.repeats, topic)
	}
	if p.Retain && (b.rate == 0 || b.writes < b.rate) {
		b.writes++
		if b.values[topic] = string(p.Payload); len(p.Payload) == 0 {
			delete(b.values, topic)
		}
	}
	for _, c := range b.clients {
		// The UNSUBSCRIBE of an end marker always crosses the next message on its topic.
		if active, known := c.filters[topic]; active || known && strings.Contains(topic, "/end") {
			b.queueMessage(c, packet.Publish{Topic: p.Topic, Payload: p.Payload, Retain: p.Retain && !active})
		}
	}
}

func (b *fakeBroker) queueRetained(c *fakeClient, filter string) {
	topics := []string{filter}
	if hasWildcard(filter) && !b.exactOnly {
		topics = slices.Collect(maps.Keys(b.values))
	}
	for _, topic := range topics {
		if payload := b.values[topic]; payload != "" && packet.Matches(filter, topic) {
			b.queueMessage(c, packet.Publish{Topic: []byte(topic), Payload: []byte(payload), Retain: true})
		}
	}
}

// queueMessage delivers a message after a millisecond.
func (b *fakeBroker) queueMessage(c *fakeClient, p packet.Publish) {
	isBelow := func(prefix string) bool { return strings.HasPrefix(string(p.Topic), prefix) }
	if b.hidden != "" && isBelow(b.hidden) || b.allowed != nil && !slices.ContainsFunc(b.allowed, isBelow) {
		return
	}
	if c.queue = append(c.queue, p); b.queue > 0 && len(c.queue) > b.queue {
		c.queue = c.queue[1:]
	} else if len(c.queue) == 1 {
		time.AfterFunc(time.Millisecond, func() {
			b.change(func() {
				for _, p := range c.queue {
					c.out <- p.Append(nil, mqtt.V5)
				}
				c.queue = nil
			})
		})
	}
}
