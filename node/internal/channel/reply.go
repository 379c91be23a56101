package channel

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

const maxReplyBytes = 256 << 10

var (
	errNoReply       = errors.New("the device did not reply in time")
	errReplyCutOff   = errors.New("the wait ended early: the gateway is stopping, or lost its connection to the broker")
	errReplyTooLarge = errors.New("the reply is larger than 256 KiB")
	errReplyGap      = fmt.Errorf("%w, or it did at a broker where the gateway could not listen", errNoReply)
	errReplyMounted  = fmt.Errorf("%w, or the broker gives it another mountpoint than the gateway", errNoReply)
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

// PendingReply is the wait for the answer to one command. Its owner must call Wait once.
type PendingReply struct {
	commander *Commander
	target    Target
	message   driver.Message
	number    uint64 // higher for a later command

	ctx    context.Context // ends with the wait, and the subscriptions follow in the background
	cancel context.CancelFunc
	hadGap atomic.Bool // a subscription failed or was lost

	settled sync.Once
	payload []byte
	err     error
}

// expectReply subscribes to the response topic of a message at the target's node. If it cannot, the result says why.
// Subscriptions at the other places are no condition for the command. places may be nil.
func (c *Commander) expectReply(
	ctx context.Context, t Target, m driver.Message, places func() []fsm.Place,
) (*PendingReply, driver.Result) {
	broker, why := listenChannel(t)
	if why != "" {
		return nil, driver.Reject(why)
	}
	p := &PendingReply{commander: c, target: t, message: m, number: c.lastReply.Add(1)}
	p.ctx, p.cancel = context.WithCancel(c.ctx)
	at := replySource{broker, m.ResponseTopic}
	sub, r := c.subscribeReply(ctx, p, at)
	if sub == nil {
		p.stopWaiting()
		return nil, r
	}
	f := &follower{
		reply: p, places: places, wake: make(chan struct{}, 1),
		active: map[replySource]bool{at: true}, retryAt: map[replySource]time.Time{},
	}
	c.spawn(func() { f.holdSubscription(at, sub) }) // or Close ends the whole session
	ready := make(chan struct{})
	if places != nil && c.spawn(func() { f.followDevice(ready) }) && t.Presence != Connected {
		select { // the device may wake up and answer at any moment
		case <-ready:
		case <-time.After(followWait):
		}
	}
	return p, driver.Result{}
}

// Wait returns the payload of the reply. The text of its error is meant for the sender of the command.
func (p *PendingReply) Wait(ctx context.Context) ([]byte, error) {
	select {
	case <-p.ctx.Done():
	case <-ctx.Done():
	}
	switch {
	case !errors.Is(ctx.Err(), context.DeadlineExceeded):
		p.stopWaiting()
	case p.hadGap.Load():
		p.settle(nil, errReplyGap)
	case p.commander.mountpoints.differByClient(p.target.Cluster.ID):
		p.settle(nil, errReplyMounted)
	default:
		p.settle(nil, errNoReply)
	}
	return p.payload, p.err
}

// stopWaiting leaves further replies to other commands.
func (p *PendingReply) stopWaiting() { p.settle(nil, errReplyCutOff) }

// acceptReply returns false if the wait has ended.
func (p *PendingReply) acceptReply(payload []byte) bool {
	if len(payload) > maxReplyBytes {
		return p.settle(nil, errReplyTooLarge)
	}
	return p.settle(payload, nil)
}

// settle ends the wait. Only the first call counts.
func (p *PendingReply) settle(payload []byte, err error) (first bool) {
	p.settled.Do(func() { p.payload, p.err, first = payload, err, true })
	p.cancel()
	return first
}
