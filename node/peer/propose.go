package peer

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/peer/link"
)

// Bounds of proposals.
const (
	// applyWait is how long a call without a deadline waits for an outcome, and for the tables of this gateway to reach an index.
	applyWait = 10 * time.Second
	// enqueueWait is how long Raft may take to accept an entry. After that, nothing was proposed.
	enqueueWait = time.Second

	maxHeld      = 1024     // proposals waiting for a leader
	maxHeldBytes = 16 << 20 // and their entries
)

// Outcomes of a proposal, as the metric's label.
const (
	outcomeOK       = "ok"
	outcomeRefused  = "refused"
	outcomeNoLeader = "no_leader"
	outcomeUnknown  = "unknown"
)

// errNotProposed says that the command is certainly not in any log, so it may be tried again.
var errNotProposed = errors.New("not proposed")

// proposer puts commands into the log: on this gateway if it leads, otherwise through the leader (forward.go). It also makes the barriers of
// strong reads (barrier.go).
type proposer struct {
	*core
	levels  *levels
	levelOf func(fsm.Command) fsm.Features // fsm.FeaturesOf; tests make commands of a later level

	held  held
	stuck *stuckTransfer // of the Raft node

	barriers       barriers // that callers on this gateway wait for
	leaderBarriers barriers // that this gateway makes as the leader, for itself and for others
}

// handleCalls registers the handlers for writes and barriers that other gateways send to the leader.
func (p *proposer) handleCalls() {
	link.Handle(p.link, link.Route{Path: pathPropose, Members: true, MaxBody: maxProposeBody}, p.answerPropose)
	link.Handle(p.link, link.Route{Path: pathBarrier, Kind: link.KindWait, Members: true}, p.answerBarrier)
}

// propose is [Peer.Propose], or [Peer.ProposeAhead] if wait is false.
func (p *proposer) propose(ctx context.Context, cmd fsm.Command, wait bool) (fsm.Result, error) {
	entry, err := fsm.Encode(cmd)
	if err != nil {
		p.metrics.proposals.WithLabelValues(outcomeRefused).Inc()
		return fsm.Result{}, err
	}
	ctx, cancel := p.bound(ctx, p.timing.Hold+applyWait)
	defer cancel()
	res, err := p.replicate(ctx, p.levelOf(cmd), entry)
	if err != nil {
		p.metrics.proposals.WithLabelValues(labelOf(err)).Inc()
		return fsm.Result{}, err
	}
	refused := res.Err()
	if refused != nil {
		p.metrics.proposals.WithLabelValues(outcomeRefused).Inc()
	} else {
		p.metrics.proposals.WithLabelValues(outcomeOK).Inc()
	}
	if !wait && refused == nil {
		return res, nil
	}
	// Wait after a refusal too: a caller that is told "not the stored version" reads the stored one next.
	switch err := p.tables.WaitIndex(ctx, res.Index); {
	case err == nil:
		p.noteComplete()
	case refused == nil:
		return res, fsm.NewError(fsm.CodeTimeout, "", "applied, but the tables of this gateway have not reached index %d in time", res.Index)
	}
	return res, refused
}

func labelOf(err error) string {
	switch fsm.CodeOf(err) {
	case fsm.CodeNoLeader:
		return outcomeNoLeader
	case fsm.CodeUnknown:
		return outcomeUnknown
	}
	return outcomeRefused
}

// replicate gets an entry applied whose command is of the feature level need. Its errors are fsm.ErrNoLeader, fsm.ErrUnknown, and the refusal
// of a command of a level that is not in force or that the leader does not know. While the entry is not proposed, it tries again for as long as a
// failover may take.
func (p *proposer) replicate(ctx context.Context, need fsm.Features, entry []byte) (fsm.Result, error) {
	res, err := p.tryReplicate(ctx, need, entry)
	if !errors.Is(err, errNotProposed) {
		return res, err
	}
	if why := p.diskRefusal(p.isLeader()); why != "" {
		return fsm.Result{}, p.diskRefused(why)
	}
	if !p.held.enter(len(entry)) {
		return fsm.Result{}, noLeader("no leader, and too many writes are waiting for one")
	}
	defer p.held.leave(len(entry))
	hold, cancel := context.WithTimeout(ctx, p.timing.Hold)
	defer cancel()
	for {
		step := p.timing.Heartbeat / 10
		sleep.For(hold, step/2+rand.N(step+1))
		if hold.Err() != nil {
			if err := p.leaderDiskRefusal(ctx); err != nil {
				return fsm.Result{}, err
			}
			return fsm.Result{}, noLeader("nothing was written: no leader could be reached")
		}
		res, err := p.tryReplicate(ctx, need, entry)
		if !errors.Is(err, errNotProposed) {
			return res, err
		}
	}
}

func noLeader(message string) error {
	return &fsm.Error{Code: fsm.CodeNoLeader, Item: -1, Message: message}
}

func unknown(message string) error {
	return &fsm.Error{Code: fsm.CodeUnknown, Item: -1, Message: message}
}

// tryReplicate tries once: here if this gateway leads, otherwise at the leader. After errNotProposed the caller may try again.
func (p *proposer) tryReplicate(ctx context.Context, need fsm.Features, entry []byte) (fsm.Result, error) {
	c := p.raft.Load()
	if c == nil || ctx.Err() != nil || p.diskHealth().Stalled() { // a gateway that is cut off leads nobody
		return fsm.Result{}, errNotProposed
	}
	if c.State() == raft.Leader {
		if err := p.levels.check(c, need); err != nil {
			return fsm.Result{}, err
		}
		return p.applyHere(ctx, c, entry)
	}
	leader, ok := c.leader()
	if !ok || leader.ID == p.id {
		return fsm.Result{}, errNotProposed
	}
	if err := p.levels.checkAt(ctx, leader, need); err != nil {
		return fsm.Result{}, err
	}
	p.metrics.forwarded.Inc()
	return p.forward(ctx, leader, entry)
}

// applyHere applies an entry on this gateway, which leads or believes that it does.
func (p *proposer) applyHere(ctx context.Context, c *consensus, entry []byte) (fsm.Result, error) {
	wait := enqueueWait
	if d, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(d))
	}
	// Tables that stopped following the log cannot give the result of a later entry.
	if wait <= 0 || p.tables.Halted() != nil || p.diskRefusal(true) != "" {
		return fsm.Result{}, errNotProposed
	}
	var f raft.ApplyFuture
	err := p.await(ctx, func() raft.Future {
		f = c.Apply(entry, wait)
		return f
	})
	p.stuck.note(c.CurrentTerm(), err)
	if err != nil {
		return fsm.Result{}, classifyRaftError(err)
	}
	res, ok := f.Response().(fsm.Result)
	if !ok {
		return fsm.Result{}, unknown("the tables gave no result")
	}
	if res.Code == fsm.CodeUnsupported { // the tables stopped meanwhile; gateways of a later release may apply this entry
		return fsm.Result{}, unknown("the tables of the leader stopped following the log")
	}
	return res, nil
}

// classifyRaftError turns the error of a write to the log into nil, errNotProposed or an fsm.Error with CodeUnknown.
func classifyRaftError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, errNotProposed), errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrEnqueueTimeout), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return errNotProposed
	}
	// Leadership was lost, a backup restored, Raft stopped, or the caller gave up. The entry may still be committed.
	return unknown("the outcome was not learned: " + reasonOf(err))
}

func reasonOf(err error) string {
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return "no answer in time"
	}
	return err.Error()
}

// held bounds the proposals that wait for a leader.
type held struct {
	mu    sync.Mutex
	n     int
	bytes int
}

func (h *held) enter(bytes int) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.n >= maxHeld || h.bytes+bytes > maxHeldBytes {
		return false
	}
	h.n++
	h.bytes += bytes
	return true
}

func (h *held) leave(bytes int) {
	h.mu.Lock()
	h.n--
	h.bytes -= bytes
	h.mu.Unlock()
}
