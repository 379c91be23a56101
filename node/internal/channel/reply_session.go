package channel

import (
	"cmp"
	"context"
	"errors"
	"hash/crc32"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// echoTime is how long a reply may take from one node of a cluster to another.
const echoTime = time.Second

// replySession is a session that subscribes to reply topics while commands wait on them. It uses no wildcard, which
// would bring all replies to all gateways.
type replySession struct {
	mqttSession
	cluster fsm.ClusterID
	echoes  *echoes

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

// replySource is a topic at a broker.
type replySource struct {
	broker mqttKey
	topic  string
}

// replySubscription is the share of one command in a subscription. Its owner must call release.
type replySubscription struct {
	reply    *PendingReply
	endpoint *mqttEndpoint
	session  *replySession
	topic    *replyTopic
}

// subscribeReply returns when the broker has confirmed the subscription. If there is none, the result says why. The end
// of ctx may close a connection that other commands wait on, so it must be a timeout.
func (c *Commander) subscribeReply(ctx context.Context, p *PendingReply, at replySource) (*replySubscription, driver.Result) {
	e := c.mqtt.take(at.broker)
	if e == nil {
		return nil, driver.Reject(detailStopping)
	}
	s, r := e.listener.openSession(func() (_ mqttSession, r driver.Result) {
		s := &replySession{cluster: at.broker.cluster, echoes: &c.echoes, topics: map[string]*replyTopic{}}
		if s.mqttSession, r = e.connect(ctx, s.receiveMessage); s.mqttSession == nil {
			return nil, r
		}
		return s, r
	})
	if s == nil {
		c.mqtt.release(e)
		return nil, driver.Reject(r.Detail + " (the MQTT connection for replies; see --reply-credential)")
	}
	sub := &replySubscription{reply: p, endpoint: e, session: s.(*replySession)}
	var err error
	if sub.topic, err = sub.session.addWaiter(ctx, p, at.topic); err == nil {
		return sub, driver.Result{}
	}
	defer c.spawn(sub.release) // or Close ends the whole session
	if errors.Is(err, errFilterRefused) {
		return nil, driver.Reject("the broker refuses the subscription to the reply topic")
	}
	s.close()
	return nil, driver.Reject("the broker did not confirm the subscription to the reply topic")
}

// release ends the subscription with its last user.
func (sub *replySubscription) release() {
	c, s, t := sub.reply.commander, sub.session, sub.topic
	defer c.mqtt.release(sub.endpoint)
	t.changing.Lock()
	defer t.changing.Unlock()
	s.mu.Lock()
	t.waiting = slices.DeleteFunc(t.waiting, func(p *PendingReply) bool { return p == sub.reply })
	last := t.users == 1
	s.mu.Unlock()
	if last && t.subscribed {
		ctx, cancel := context.WithTimeout(c.ctx, commandTimeout)
		defer cancel()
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

// addWaiter subscribes unless another command has. It counts the user even after an error.
func (s *replySession) addWaiter(ctx context.Context, p *PendingReply, name string) (t *replyTopic, err error) {
	s.mu.Lock()
	if s.topics[name] == nil {
		s.topics[name] = &replyTopic{name: name}
	}
	t = s.topics[name]
	t.users++
	t.waiting = append(t.waiting, p)
	slices.SortFunc(t.waiting, func(a, b *PendingReply) int { return cmp.Compare(a.number, b.number) })
	s.mu.Unlock()

	t.changing.Lock()
	defer t.changing.Unlock()
	if !t.subscribed {
		err = s.subscribe(ctx, name)
		t.subscribed = err == nil
	}
	return t, err
}

// receiveMessage gives a reply to the command that its correlation data names, or without any to the oldest one.
func (s *replySession) receiveMessage(m driver.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.topics[m.Topic]
	if t == nil || m.Retain { // a retained message is older than the subscription
		return
	}
	if m.ID == "" && s.echoes.isEcho(s, m) {
		return
	}
	for _, p := range t.waiting {
		if (m.ID == "" || m.ID == p.message.ID) && p.acceptReply(m.Payload) {
			return
		}
	}
}

// echoes keeps one reply from answering two commands. Nodes can share messages although the tables do not say so, and
// then a gateway that listens at two of them gets each reply twice.
type echoes struct {
	tables *fsm.Tables
	first  sync.Map // echoKey → the *replySession that got the reply within echoTime
}

type echoKey struct {
	cluster  fsm.ClusterID
	topic    string
	checksum uint32
}

// isEcho reports whether another node of the cluster has just delivered the same message.
func (e *echoes) isEcho(s *replySession, m driver.Message) bool {
	if c := e.tables.Topology().ClusterByID(s.cluster); c == nil || c.Spec.Sharing == fsm.SharingNone {
		return false
	}
	key := echoKey{s.cluster, m.Topic, crc32.ChecksumIEEE(m.Payload)}
	first, seen := e.first.LoadOrStore(key, s)
	if !seen {
		time.AfterFunc(echoTime, func() { e.first.Delete(key) })
	}
	return first != s && !isClosed(first.(*replySession).lost())
}
