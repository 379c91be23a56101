package channel

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"unicode"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

const maxReplyBytes = 256 << 10

var (
	errNoReply       = errors.New("the device did not reply in time")
	errReplyCutOff   = errors.New("the wait ended early: the gateway is stopping, or lost its connection to the broker")
	errReplyTooLarge = errors.New("the reply is larger than 256 KiB")
)

// fillReplyTopic returns the topic on which the device answers a message.
func fillReplyTopic(t Target, m driver.Message) (topic, why string) {
	template := cmp.Or(t.Cluster.Spec.Channel.ReplyTopic, fsm.DefaultReplyTopic)
	if strings.Contains(template, "{id}") && strings.ContainsAny(m.ID, "/+#${") {
		return "", "the command id is part of the reply topic, so it must not contain / + # $ or {"
	}
	topic, why = fillTopic(strings.ReplaceAll(template, "{id}", m.ID), t)
	switch {
	case topic == m.Topic:
		return "", "the reply topic must differ from the topic of the command"
	case strings.ContainsFunc(topic, func(r rune) bool { return !unicode.IsGraphic(r) }):
		return "", "the reply topic is not printable text" // the broker might close the connection that others wait on
	}
	return topic, why
}

// replySession is a session that subscribes to reply topics while commands wait on them. It uses no wildcard, which
// would bring all replies to all gateways.
type replySession struct {
	mqttSession

	mu     sync.Mutex // guards topics, and their users and waiting; may be taken under replyTopic.changing
	topics map[string]*replyTopic
}

type replyTopic struct {
	name    string
	users   int
	waiting []*PendingReply // the oldest first

	changing   sync.Mutex // guards subscribed, and keeps SUBSCRIBE and UNSUBSCRIBE in order
	subscribed bool
}

// PendingReply is a subscription to the answer to one command. Its owner must call Wait once.
type PendingReply struct {
	commander *Commander
	endpoint  *mqttEndpoint
	session   *replySession
	topic     *replyTopic
	id        string

	arrived chan struct{} // closed when payload or err is set
	payload []byte
	err     error
}

// expectReply subscribes to the response topic of a message at the target's node. If it cannot, the result says why.
func (c *Commander) expectReply(ctx context.Context, t Target, m driver.Message) (*PendingReply, driver.Result) {
	key, why := listenChannel(t)
	if why != "" {
		return nil, driver.Reject(why)
	}
	e := c.mqtt.take(key)
	if e == nil {
		return nil, driver.Reject(detailStopping)
	}
	s, r := e.listener.openSession(func() (_ mqttSession, r driver.Result) {
		s := &replySession{topics: map[string]*replyTopic{}}
		if s.mqttSession, r = e.connect(ctx, s.receiveMessage); s.mqttSession == nil {
			return nil, r
		}
		return s, r
	})
	if s == nil {
		c.mqtt.release(e)
		return nil, driver.Reject(r.Detail + " (the MQTT connection for replies; see --reply-credential)")
	}
	p := &PendingReply{commander: c, endpoint: e, session: s.(*replySession), id: m.ID, arrived: make(chan struct{})}
	err := p.session.addWaiter(ctx, p, m.ResponseTopic)
	if err == nil {
		return p, driver.Result{}
	}
	defer p.stopWaiting()
	if errors.Is(err, errFilterRefused) {
		return nil, driver.Reject("the broker refuses the subscription to the reply topic")
	}
	s.close()
	return nil, driver.Reject("the broker did not confirm the subscription to the reply topic")
}

// Wait returns the payload of the reply. The text of its error is meant for the sender of the command.
func (p *PendingReply) Wait(ctx context.Context) ([]byte, error) {
	defer p.stopWaiting()
	select {
	case <-p.arrived:
	case <-ctx.Done():
	case <-p.session.lost():
	}
	switch {
	case isClosed(p.arrived):
		return p.payload, p.err
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return nil, errNoReply
	}
	return nil, errReplyCutOff
}

// stopWaiting leaves further replies to other commands at once, and unsubscribes in the background.
func (p *PendingReply) stopWaiting() {
	p.session.mu.Lock()
	p.topic.waiting = slices.DeleteFunc(p.topic.waiting, func(other *PendingReply) bool { return other == p })
	p.session.mu.Unlock()
	p.commander.spawn(func() { // or Close ends the whole session
		ctx, cancel := context.WithTimeout(p.commander.ctx, commandTimeout)
		defer cancel()
		p.session.releaseTopic(ctx, p.topic)
		p.commander.mqtt.release(p.endpoint)
	})
}

// addWaiter returns when the broker has confirmed the subscription. stopWaiting must follow, even after an error.
func (s *replySession) addWaiter(ctx context.Context, p *PendingReply, name string) (err error) {
	s.mu.Lock()
	if s.topics[name] == nil {
		s.topics[name] = &replyTopic{name: name}
	}
	t := s.topics[name]
	t.users++
	p.topic, t.waiting = t, append(t.waiting, p)
	s.mu.Unlock()

	t.changing.Lock()
	defer t.changing.Unlock()
	if !t.subscribed {
		err = s.subscribe(ctx, name)
		t.subscribed = err == nil
	}
	return err
}

// releaseTopic ends the subscription with its last user.
func (s *replySession) releaseTopic(ctx context.Context, t *replyTopic) {
	t.changing.Lock()
	defer t.changing.Unlock()
	s.mu.Lock()
	last := t.users == 1
	s.mu.Unlock()
	if last && t.subscribed {
		t.subscribed = false
		if s.unsubscribe(ctx, t.name) != nil {
			s.close()
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if t.users--; t.users == 0 {
		delete(s.topics, t.name)
	}
}

// receiveMessage gives a reply to the command that its correlation data names, or without any to the oldest one.
func (s *replySession) receiveMessage(m driver.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.topics[m.Topic]
	if t == nil || m.Retain { // a retained message is older than the subscription
		return
	}
	i := slices.IndexFunc(t.waiting, func(p *PendingReply) bool { return m.ID == "" || m.ID == p.id })
	if i < 0 {
		return
	}
	p := t.waiting[i]
	t.waiting = slices.Delete(t.waiting, i, i+1)
	if len(m.Payload) > maxReplyBytes {
		p.err = errReplyTooLarge
	} else {
		p.payload = m.Payload
	}
	close(p.arrived)
}
