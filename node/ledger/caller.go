package ledger

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
)

const (
	maxOrders = peer.MaxCallRequest / (fsm.MaxKeyBytes + 32) // of one call
	maxCalls  = 16                                           // at the same time: a slow publish holds up its whole call
	callWait  = 3 * time.Second
	// callPause lets orders gather. It bounds the calls between gateways, however many devices move.
	callPause = 5 * time.Millisecond
)

// caller sends orders to the fences of all gateways, in batches.
type caller struct {
	peer   Peer
	tables *fsm.Tables
	tasks  *tasks

	mu        sync.Mutex // guards the rest
	orders    []order
	results   []chan error
	calls     int  // goroutines
	gathering bool // one of them is about to take the orders
}

// tellAll queues an order. The result is nil if every gateway has applied the present tables and carried it out.
func (c *caller) tellAll(o order) <-chan error {
	result := make(chan error, 1)
	c.mu.Lock()
	if len(c.orders) >= maxOrders*maxCalls*4 {
		c.mu.Unlock()
		result <- errUnconfirmed
		return result
	}
	c.orders, c.results = append(c.orders, o), append(c.results, result)
	c.mu.Unlock()
	c.startCall(0)
	return result
}

// startCall starts a goroutine if orders need one. ended is the number of goroutines that have just finished.
func (c *caller) startCall(ended int) {
	c.mu.Lock()
	c.calls -= ended
	needed := len(c.orders) > 0 && !c.gathering && c.calls < maxCalls
	if needed {
		c.gathering, c.calls = true, c.calls+1
	}
	c.mu.Unlock()
	if needed {
		c.tasks.start(c.sendBatch)
	}
}

func (c *caller) sendBatch(ctx context.Context) {
	defer c.startCall(1)
	pause(ctx, callPause)
	c.mu.Lock()
	n := min(len(c.orders), maxOrders)
	orders, results := c.orders[:n], c.results[:n]
	c.orders, c.results, c.gathering = c.orders[n:], c.results[n:], false
	c.mu.Unlock()
	c.startCall(0)

	busy, err := c.askGateways(ctx, orders)
	for i, result := range results {
		if busy[i] {
			result <- errUnconfirmed
		} else {
			result <- err
		}
	}
}

func (c *caller) askGateways(ctx context.Context, orders []order) (busy map[int]bool, err error) {
	if ctx.Err() != nil {
		return nil, errStopped
	}
	ctx, cancel := context.WithTimeout(ctx, callWait)
	defer cancel()
	request, err := cbor.Marshal(fenceRequest{c.tables.VisibleIndex(), orders})
	if err != nil {
		return nil, fmt.Errorf("encode orders: %w", err)
	}
	busy = map[int]bool{}
	for _, answer := range c.peer.AskAll(ctx, CallName, request) {
		var reply fenceReply
		if answer.Err != nil || cbor.Unmarshal(answer.Body, &reply) != nil {
			return nil, fmt.Errorf("%w: %s", errUnconfirmed, answer.ID)
		}
		for _, i := range reply.Busy {
			busy[i] = true
		}
	}
	return busy, nil
}
