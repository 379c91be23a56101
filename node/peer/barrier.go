package peer

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/peer/link"
)

// pathBarrier asks the leader for a barrier.
const pathBarrier = "/v1/barrier"

type barrierRequest struct {
	Wait time.Duration `cbor:"1,keyasint"` // how long the sender will wait
}

type barrierReply struct {
	Index uint64 `cbor:"1,keyasint"`
}

// barrier is [Peer.Barrier].
func (p *proposer) barrier(ctx context.Context) (index uint64, err error) {
	ctx, cancel := p.bound(ctx, applyWait)
	defer cancel()
	index, err = p.barriers.join(ctx, p.core, p.makeBarrier)
	if err != nil {
		return 0, noLeader("no leader confirmed what the tables hold: " + barrierReason(err))
	}
	if err := p.tables.WaitIndex(ctx, index); err != nil {
		return 0, fsm.NewError(fsm.CodeTimeout, "", "the tables of this gateway have not reached index %d in time", index)
	}
	p.noteComplete()
	return index, nil
}

func barrierReason(err error) string {
	var answered *link.CallError
	if errors.As(err, &answered) {
		return answered.Message
	}
	if errors.Is(err, errNotProposed) {
		return "none is known"
	}
	return reasonOf(err)
}

// makeBarrier has the leader make one barrier. It tries again for as long as a failover may take, which is safe because a barrier changes nothing.
func (p *proposer) makeBarrier(ctx context.Context) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, p.timing.Hold)
	defer cancel()
	for {
		index, err := p.tryBarrier(ctx)
		if err == nil || ctx.Err() != nil {
			return index, err
		}
		sleep.For(ctx, p.timing.Heartbeat/10)
	}
}

// tryBarrier tries once, here or at the leader.
func (p *proposer) tryBarrier(ctx context.Context) (uint64, error) {
	c := p.raft.Load()
	if c == nil {
		return 0, errNotProposed
	}
	if c.State() == raft.Leader {
		return p.leaderBarriers.join(ctx, p.core, p.barrierHere)
	}
	leader, ok := c.leader()
	if !ok || leader.ID == p.id {
		return 0, errNotProposed
	}
	var reply barrierReply
	err := p.link.Call(ctx, leader, pathBarrier, barrierRequest{Wait: link.Remaining(ctx, link.MaxWait)}, &reply)
	return reply.Index, err
}

// barrierHere makes a barrier on this gateway. If it wrongly believes that it leads, there is no quorum to commit the barrier.
func (p *proposer) barrierHere(ctx context.Context) (uint64, error) {
	c := p.raft.Load()
	if c == nil || c.State() != raft.Leader {
		return 0, errNotProposed
	}
	if err := p.await(ctx, func() raft.Future { return c.Barrier(enqueueWait) }); err != nil {
		return 0, err
	}
	if p.tables.Halted() != nil { // they lack the entries after the one that stopped them
		return 0, errNotProposed
	}
	return p.tables.Index(), nil
}

// answerBarrier makes a barrier for another gateway. It never forwards the request.
func (p *proposer) answerBarrier(ctx context.Context, c link.Request[barrierRequest]) (barrierReply, error) {
	ctx, cancel := context.WithTimeout(ctx, min(c.Body.Wait, link.MaxWait))
	defer cancel()
	index, err := p.leaderBarriers.join(ctx, p.core, p.barrierHere)
	if err != nil {
		return barrierReply{}, link.Refuse(fsm.CodeNoLeader, "the gateway that was asked cannot make a barrier")
	}
	return barrierReply{Index: index}, nil
}

// barriers lets calls at the same time share one barrier. A call joins the next barrier to begin. It never joins one that has begun, because that one might
// miss a write that was acknowledged meanwhile.
type barriers struct {
	mu   sync.Mutex
	next *barrierRound // begins after the one that runs; nil if no call waits
	busy bool
}

// barrierRound is one barrier. index and err are set before done is closed.
type barrierRound struct {
	done  chan struct{}
	index uint64
	err   error
}

// join waits for a barrier that began after the call, or for ctx. Rounds run as tasks of c.
func (b *barriers) join(ctx context.Context, c *core, do func(context.Context) (uint64, error)) (uint64, error) {
	b.mu.Lock()
	if b.next == nil {
		b.next = &barrierRound{done: make(chan struct{})}
	}
	round := b.next
	begin := !b.busy
	b.busy = true
	b.mu.Unlock()
	if begin {
		c.spawn(func() { b.run(c.ctx, do) })
	}
	select {
	case <-round.done:
		return round.index, round.err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}

// barrierWait bounds one round.
const barrierWait = 10 * time.Second

// run makes barriers until no call waits for one.
func (b *barriers) run(ctx context.Context, do func(context.Context) (uint64, error)) {
	for {
		b.mu.Lock()
		round := b.next
		b.next = nil
		b.busy = round != nil
		b.mu.Unlock()
		if round == nil {
			return
		}
		bounded, cancel := context.WithTimeout(ctx, barrierWait)
		round.index, round.err = do(bounded)
		cancel()
		close(round.done)
	}
}
