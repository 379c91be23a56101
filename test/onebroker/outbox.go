package onebroker

import (
	"context"
	"slices"
	"sync"
	"time"
)

// firstOutboxID keeps the packet identifiers of an outbox apart from those that a connection makes.
const firstOutboxID = 1000

// outbox has the unacknowledged messages of a client that resends them on each new connection (MQTT 3.1.1, 4.4).
type outbox struct {
	mu      sync.Mutex // it is taken before the lock of a connection
	conn    *conn      // the latest one; nil before the first
	count   uint16
	pending []*letter // oldest first
}

type letter struct {
	message
	acknowledged chan struct{}
}

// resend sends all pending messages on a new connection, before any new one.
func (o *outbox) resend(ctx context.Context, c *conn) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.conn = c
	for _, l := range o.pending {
		o.write(ctx, l)
	}
}

// add returns a channel that is closed at the message's PUBACK.
func (o *outbox) add(ctx context.Context, m message) <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.count++
	m.id = firstOutboxID + o.count
	l := &letter{m, make(chan struct{})}
	if o.pending = append(o.pending, l); o.conn != nil {
		o.write(ctx, l)
	}
	return l.acknowledged
}

func (o *outbox) write(ctx context.Context, l *letter) {
	c := o.conn
	answer := c.publish(l.message)
	l.duplicate = true
	go func() { // it ends with the connection
		if c.await(ctx, answer, time.Hour) != nil {
			return
		}
		o.mu.Lock()
		defer o.mu.Unlock()
		if i := slices.Index(o.pending, l); i >= 0 {
			o.pending = slices.Delete(o.pending, i, i+1)
			close(l.acknowledged)
		}
	}()
}

// publishUntilAcknowledged is publish for a client with an outbox. Such a client never takes a message for refused, so
// one that gets no PUBACK in time stays unanswered, and its loss has no excuse.
func (s *side) publishUntilAcknowledged(ctx context.Context, p *player, m message, sent *Sent) <-chan struct{} {
	answered, acknowledged := make(chan struct{}), p.outbox.add(ctx, m)
	s.waiters.Go(func() {
		defer close(answered)
		select {
		case <-acknowledged:
			s.noteAnswer(sent, true)
		case <-time.After(patience):
		case <-ctx.Done():
		}
	})
	return answered
}
