package onebroker

import (
	"context"
	"strings"
	"time"
)

const (
	floodSize = 600      // messages of one Flood step
	imageSize = 16 << 10 // a flood of images is more than a gateway holds for an application
	flushTime = 500 * time.Millisecond
	// A collector waits this long for the rest of a flood before it flushes. During a fault it waits only briefly.
	fillTime, waryFillTime = 15 * time.Second, 2 * time.Second
	// replyWindow is the Receive Maximum of an application that replies.
	replyWindow = 20
)

// deliver takes a message when the client's habit says so. The caller holds c.mu.
func (c *conn) deliver(m message, id []byte) {
	take := func() {
		if m.batch = c.batch; !c.leaving {
			if c.onMessage(m); m.qos > 0 && !(c.acks == AllButOne && isForgotten(m)) {
				c.write(packetPuback, id)
			}
		}
	}
	switch {
	case c.acks == InBatches:
		if c.late = append(c.late, take); len(c.late) == 1 {
			time.AfterFunc(flushTime, c.takeBatch)
		}
		if hasLeaf(m.topic, readingsLeaf) {
			c.readings++
		}
	case c.acks == AfterReply && !c.leaving:
		c.late = append(c.late, take)
		reply, onAnswer := c.makeReply(m)
		answer := c.writePublish(reply)
		go func() { // it ends with the connection. A refusal is a PUBACK too
			err := c.await(context.Background(), answer, time.Hour)
			onAnswer(err == nil)
			c.takeOldest()
		}()
	case c.ackDelay > 0:
		c.late = append(c.late, take)
		time.AfterFunc(c.ackDelay, c.takeOldest)
	default:
		take()
	}
}

// isForgotten picks the first message of the flood, so that all others pass it at the same broker.
func isForgotten(m message) bool {
	return hasLeaf(m.topic, eventsLeaf) && strings.HasSuffix(m.payload, "#0001")
}

func (c *conn) takeOldest() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.late[0]()
	c.late = c.late[1:]
}

func (c *conn) takeBatch() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.filling.Load() && !c.leaving {
		time.AfterFunc(checkPause, c.takeBatch)
		return
	}
	c.batch++
	for _, take := range c.late {
		take()
	}
	c.late, c.readings = nil, 0
}

func (c *conn) countReadings() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.readings
}

// makeReply returns the reply to a message, and what to call with its outcome. Only the answers to requests have a
// subscriber, so only they are recorded. A request that is served again gets the same answer.
func (p *player) makeReply(m message) (message, func(acknowledged bool)) {
	reply := message{topic: deviceTopic(findOwner(m.topic), "receipts"), payload: "answer to " + m.payload, qos: 1}
	if m.topic != requestTopic {
		return reply, func(bool) {}
	}
	reply.topic = answerTopic
	var sent *Sent
	p.side.note(func(r *Record, round int) {
		if sent = r.Sent[reply.payload]; sent == nil {
			sent = &Sent{Do: Publish, From: p.ID, Topic: answerTopic, Stream: reply.payload, Round: round, At: time.Now()}
			r.Sent[reply.payload] = sent
		}
	})
	return reply, func(acknowledged bool) {
		p.side.note(func(*Record, int) { sent.Answered, sent.Acknowledged = time.Now(), sent.Acknowledged || acknowledged })
	}
}

// flood publishes many messages at once. If they are for the collector, it does not flush until it has them all.
func (s *side) flood(ctx context.Context, p *player, step Step) error {
	if _, err := p.awaitConnection(ctx); err != nil {
		return err
	}
	collector := s.clients[string(Collector)]
	fills := collector != nil && collector.isAwake() && hasLeaf(step.What, readingsLeaf)
	if fills {
		collector.filling.Store(true)
		defer collector.filling.Store(false)
	}
	var answers []<-chan struct{}
	for range floodSize {
		answers = append(answers, s.publish(ctx, p, step))
	}
	for _, answered := range answers {
		<-answered
	}
	if !fills {
		return nil
	}
	wanted, limit := 0, map[bool]time.Duration{false: fillTime, true: waryFillTime}[s.wary.Load()]
	s.note(func(r *Record, _ int) {
		for _, sent := range r.Sent {
			if sent.Topic == step.What && sent.Acknowledged {
				wanted++
			}
		}
	})
	for ; limit > 0 && ctx.Err() == nil; limit -= checkPause {
		if c := collector.conn.Load(); c != nil && c.countReadings() >= wanted {
			break
		}
		pause(ctx, checkPause)
	}
	return nil
}
