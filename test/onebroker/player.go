package onebroker

import (
	"context"
	"fmt"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/turnout-mqtt/turnout/test/harness"
)

// password is that of every user on every broker.
const password = "one-broker"

const (
	// In a round with a fault, a client gives a connection up if an answer takes longer, and tries another gateway.
	deviceTimeout      = 3 * time.Second
	applicationTimeout = 8 * time.Second
	shortTimeout       = 1100 * time.Millisecond

	retryPause = 100 * time.Millisecond
	pingPause  = time.Second
	napTime    = 200 * time.Millisecond
	ackDelay   = 300 * time.Millisecond
)

// player is one client on one side. Its steps never overlap, except that it may publish to several topics at once.
type player struct {
	Client
	side *side

	conn      atomic.Pointer[conn] // nil while it has none that is subscribed
	replied   atomic.Int32         // replies that were acknowledged
	filling   atomic.Bool          // a flood is on its way to this collector
	outbox    outbox               // if it resends
	stop      func()               // ends the reconnects, and waits; nil while it sleeps
	dismissed bool                 // the operator has removed it, so it never connects again

	// The goroutine that reconnects owns the rest until stop returns.
	attempt    *Connection
	subscribed bool // its session has its filters, as far as it knows
	expired    bool // its session has ended in its sleep, and it has not connected since
	retired    bool // it subscribes to nothing any more
}

func (p *player) isAwake() bool { return p.stop != nil }

func (p *player) findTimeout() time.Duration {
	switch {
	case !p.side.wary.Load():
		return patience / 3
	case p.Application:
		return applicationTimeout
	}
	return deviceTimeout
}

func (p *player) listFilters() []string {
	if p.side.history.Broadcast && !p.Application && p.Session == Lasting {
		return append(slices.Clone(p.Filters), broadcastTopic)
	}
	return p.Filters
}

// beginAttempt notes a new connection, and returns its login.
func (p *player) beginAttempt(again bool) login {
	l := login{clientID: p.ID, user: "application", version: p.Version, onMessage: p.takeMessage}
	l.expiry = map[Lifetime]uint32{Lasting: 3600, Expiring: briefSeconds}[p.Session]
	l.bridge, l.acks, l.filling, l.makeReply = p.Bridge, p.Acks, &p.filling, p.makeReply
	if p.AcksLate {
		l.ackDelay = ackDelay
	}
	c := &Connection{Began: time.Now(), Again: again}
	c.MustResume, c.MustNotResume = p.Session == Lasting && p.subscribed, p.Session == Clean || p.expired
	l.address, c.Gateway = p.side.findDoor(p.Client)
	p.side.note(func(r *Record, round int) {
		c.Round, c.Will = round, fmt.Sprintf("will of %s at connection %03d", p.ID, len(r.Connections[p.ID]))
		r.Connections[p.ID] = append(r.Connections[p.ID], c)
	})
	if !p.Application {
		l.user, l.will = "device", &message{topic: p.findWillTopic(), payload: c.Will}
	}
	if p.Announces {
		l.will = &message{topic: deviceTopic(p.ID, statusLeaf), payload: offline, retain: true}
	}
	p.attempt, p.expired = c, false
	return l
}

func (p *player) endAttempt(ending Ending) {
	var mayBeGone bool
	p.side.note(func(r *Record, round int) {
		p.attempt.Ending, p.attempt.Ended, p.attempt.EndRound = ending, time.Now(), round
		mayBeGone = slices.ContainsFunc(r.Warnings, func(w *Warning) bool {
			return slices.Contains(sessionKinds, w.Kind)
		})
	})
	// An attempt without a CONNACK may have made an empty session, where the old one was gone. One broker does that too.
	if !p.attempt.Accepted && (mayBeGone || p.Session == Expiring || p.side.history.has(EmptyBroker)) {
		p.subscribed = false
	}
}

func (p *player) takeMessage(m message) {
	p.side.noteMessage(p.ID, m)
	if !p.Application && isCommand(m.payload) {
		p.side.waiters.Go(func() { p.reply(m.payload) })
	}
}

func (p *player) reply(command string) {
	ctx, cancel := context.WithTimeout(context.Background(), deviceTimeout)
	defer cancel()
	if c, err := p.awaitConnection(ctx); err == nil {
		if c.await(ctx, c.publish(message{topic: deviceTopic(p.ID, "replies"), payload: "done: " + command, qos: 1}), patience) == nil {
			p.replied.Add(1)
		}
	}
}

// wake returns when the client is connected and subscribed.
func (p *player) wake(ctx context.Context) error {
	if p.dismissed {
		return nil
	}
	if !p.isAwake() {
		life, cancel := context.WithCancel(ctx)
		ended := make(chan struct{})
		p.stop = func() { cancel(); <-ended }
		go func() {
			defer close(ended)
			p.stayConnected(ctx, life)
		}()
	}
	_, err := p.awaitConnection(ctx)
	return err
}

// stayConnected leaves its last connection open when life ends.
func (p *player) stayConnected(ctx, life context.Context) {
	for again := false; life.Err() == nil; again = true {
		c, err := p.connect(ctx, again)
		if err == nil {
			p.outbox.resend(ctx, c)
			p.conn.Store(c)
			if err = p.watch(life, c); life.Err() != nil {
				return
			}
			p.conn.Store(nil)
			c.kill()
		}
		p.endAttempt(findEnding(err))
		pause(life, retryPause)
	}
}

// watch returns when life or the connection ends, or a ping gets no answer.
func (p *player) watch(life context.Context, c *conn) error {
	for {
		select {
		case <-life.Done():
			return nil
		case <-c.done:
			return errEnded
		case <-time.After(pingPause):
			if !p.side.wary.Load() {
				continue
			}
			if err := c.await(life, c.ping(), p.findTimeout()); err != nil {
				return err
			}
		}
	}
}

func findEnding(err error) Ending {
	if os.IsTimeout(err) {
		return GaveUp
	}
	return Broken
}

func (p *player) connect(ctx context.Context, again bool) (*conn, error) {
	timeout := p.findTimeout()
	if p.Impatient && p.side.wary.Load() && p.subscribed && (!again || p.attempt.Accepted) {
		timeout = shortTimeout
	}
	c, err := sendConnect(p.beginAttempt(again))
	if err == nil {
		err = c.awaitConnack(timeout)
	}
	if err != nil {
		return nil, err
	}
	p.side.note(func(*Record, int) { p.attempt.Accepted, p.attempt.Present = true, c.present })
	p.subscribed = p.subscribed && c.present
	if filters := p.listFilters(); (!p.subscribed || p.Subscribes == Always) && !p.retired && len(filters) > 0 {
		if err := c.await(ctx, c.subscribe(filters...), p.findTimeout()); err != nil {
			c.kill()
			return nil, err
		}
	}
	p.subscribed = true
	if p.Announces {
		status := message{topic: deviceTopic(p.ID, statusLeaf), payload: online, qos: 1, retain: true}
		if err := c.await(ctx, c.publish(status), p.findTimeout()); err != nil {
			c.kill()
			return nil, err
		}
	}
	p.side.note(func(*Record, int) { p.attempt.Ready = time.Now() })
	return c, nil
}

func (p *player) awaitConnection(ctx context.Context) (c *conn, _ error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	err := harness.Eventually(ctx, "a connection of "+p.ID, func() (bool, string) {
		c = p.conn.Load()
		return c != nil, "none"
	})
	return c, err
}

// stopReconnecting returns the last connection, if there is one.
func (p *player) stopReconnecting() *conn {
	if p.isAwake() {
		p.stop()
		p.stop = nil
	}
	return p.conn.Swap(nil)
}

// sleep ends the connection, with or without a DISCONNECT.
func (p *player) sleep(ctx context.Context, abruptly bool) error {
	if !p.isAwake() {
		return nil
	}
	if abruptly && !p.Application {
		return p.die(ctx)
	}
	if c := p.stopReconnecting(); c != nil {
		if err := c.disconnect(ctx, p.findTimeout()); err != nil {
			p.endAttempt(findEnding(err))
		} else {
			p.endAttempt(Left)
		}
	}
	if p.Session == Expiring {
		pause(ctx, expiryWait)
		p.expired, p.retired = true, p.Subscribes == UntilExpiry
	}
	return nil
}

// die breaks a connection that has just worked, so that its will is due on both sides.
func (p *player) die(ctx context.Context) error {
	for {
		if err := p.wake(ctx); err != nil {
			return err
		}
		c := p.stopReconnecting()
		if c == nil {
			continue
		}
		if err := c.await(ctx, c.ping(), p.findTimeout()); err != nil {
			c.kill()
			p.endAttempt(findEnding(err))
			continue
		}
		name, _ := p.side.noteSent(Step{Do: Die, Who: p.ID, What: p.findWillTopic()})
		p.side.note(func(*Record, int) { p.attempt.Death = name })
		p.endAttempt(Died)
		c.kill()
		return nil
	}
}

func (p *player) nap(ctx context.Context) error {
	if err := p.wake(ctx); err != nil {
		return err
	}
	pause(ctx, napTime)
	return p.sleep(ctx, false)
}

// giveUp sends a CONNECT and closes the connection without reading.
func (p *player) giveUp(ctx context.Context) {
	if c, err := sendConnect(p.beginAttempt(false)); err == nil {
		pause(ctx, retryPause/5)
		_ = c.socket.Close()
	}
	p.endAttempt(GaveUp)
}
