package peer

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// bound gives ctx a deadline if it has none, and ends it with the Peer.
func (c *core) bound(ctx context.Context, most time.Duration) (context.Context, context.CancelFunc) {
	var end context.CancelFunc
	if _, ok := ctx.Deadline(); ok {
		ctx, end = context.WithCancel(ctx)
	} else {
		ctx, end = context.WithTimeout(ctx, most)
	}
	stop := context.AfterFunc(c.ctx, end)
	return ctx, func() { stop(); end() }
}

// await starts a Raft operation and waits for its future, or for ctx. Futures have no deadline, so a goroutine waits for each until it is done. Once
// the Peer closes, await starts nothing and returns errNotProposed.
func (c *core) await(ctx context.Context, begin func() raft.Future) error {
	if !c.proposals.begin() {
		return errNotProposed
	}
	f := begin()
	done := make(chan error, 1)
	go func() {
		err := f.Error()
		c.proposals.end()
		done <- err
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("await raft: %w", ctx.Err())
	}
}

// proposals counts the operations that wait for Raft. A Raft node that is stopped does not answer for entries that are committed but not applied. So Close
// waits a while for the count to reach 0 before it stops the node.
type proposals struct {
	mu     sync.Mutex
	n      int
	closed bool
	idle   chan struct{} // set by drain, closed when n reaches 0
}

// begin counts an operation before Raft gets it. It returns false once drain was called.
func (q *proposals) begin() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return false
	}
	q.n++
	return true
}

func (q *proposals) end() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.n--
	if q.n == 0 && q.idle != nil {
		close(q.idle)
		q.idle = nil
	}
}

// drain refuses new operations and waits at most d for the others.
func (q *proposals) drain(d time.Duration) {
	q.mu.Lock()
	q.closed = true
	if q.n == 0 {
		q.mu.Unlock()
		return
	}
	idle := make(chan struct{})
	q.idle = idle
	q.mu.Unlock()
	select {
	case <-idle:
	case <-time.After(d):
	}
}
