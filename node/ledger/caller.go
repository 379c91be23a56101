package ledger

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/peer"
)

const (
	maxOrders = peer.MaxCallRequest / (fsm.MaxKeyBytes + 32) // of one call
	maxCalls  = 16                                           // at the same time: a slow publish holds up its whole call
	callWait  = 3 * time.Second
	// callPause lets orders gather. It bounds the calls between gateways, however many devices move.
	callPause = 5 * time.Millisecond
)

var fenceCall = rpc.Method[fenceRequest, fenceReply]{Name: CallName, Timeout: callWait}

// caller sends orders to the fences of all gateways, in batches.
type caller struct {
	peer   Peer
	tables *fsm.Tables
	tasks  *tasks
	orders rpc.Batcher[order, error]
}

func newCaller(p Peer, tables *fsm.Tables, t *tasks) *caller {
	c := &caller{peer: p, tables: tables, tasks: t}
	c.orders = rpc.Batcher[order, error]{
		Call: c.sendOrders, Go: func(f func()) { t.start(func(context.Context) { f() }) },
		MaxCalls: maxCalls, MaxWeight: maxOrders, Delay: callPause,
	}
	return c
}

// tellAll queues an order. The result is nil if every gateway has applied the present tables and carried it out.
func (c *caller) tellAll(o order) <-chan error {
	if c.orders.Waiting() < maxOrders*maxCalls*4 {
		return c.orders.Submit(o, 1)
	}
	result := make(chan error, 1)
	result <- errNotAsked
	return result
}

func (c *caller) sendOrders(orders []order) []error {
	if c.tasks.ctx.Err() != nil {
		return slices.Repeat([]error{errStopped}, len(orders))
	}
	results := make([]error, len(orders))
	fail := func(positions []int, reason error) {
		for _, i := range positions {
			if i >= 0 && i < len(results) {
				results[i] = errors.Join(results[i], reason)
			}
		}
	}
	var flushed []uint64
	for _, a := range fenceCall.Broadcast(c.tasks.ctx, c.peer, fenceRequest{c.tables.VisibleIndex(), orders}) {
		if a.Err != nil {
			silent := fmt.Errorf("%w: %s", errUnconfirmed, a.Gateway)
			for i := range results {
				results[i] = errors.Join(results[i], silent)
			}
			continue
		}
		fail(a.Reply.Busy, errUnconfirmed)
		fail(a.Reply.Keeping, fsm.ErrMessagesKept)
		flushed = append(flushed, a.Reply.Flushed...)
	}
	fail(c.listUnflushed(orders, flushed), fsm.ErrMessagesKept)
	return results
}

// listUnflushed returns the positions of the switches that must wait because a shared topic is between two gateways.
// Nobody answers for it then, but brokers queue its messages.
func (c *caller) listUnflushed(orders []order, flushed []uint64) (positions []int) {
	t := c.tables.Topology()
	missing := slices.DeleteFunc(slices.Clone(t.SharedTopics), func(s *fsm.SharedTopic) bool {
		return s.Stopped != "" || slices.Contains(flushed, s.ID)
	})
	isOwed := func(l fsm.LeftPlace) bool {
		joins := func(s *fsm.SharedTopic) bool { return t.Joins(s, fsm.Leg{Cluster: l.Cluster}) }
		return l.Outcome.Waiting() && slices.ContainsFunc(missing, joins)
	}
	for i, o := range orders {
		if len(missing) > 0 && o.Hold == 0 && slices.ContainsFunc(c.tables.StoredSession(o.Key, fsm.Tenant{}).Left, isOwed) {
			positions = append(positions, i)
		}
	}
	return positions
}
