package peer

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

// follow runs until Close. It notices when the tables have caught up with a leader, and restarts Raft if a handover of leadership is stuck.
func (n *raftNode) follow() {
	for sleep.Round(n.ctx, n.timing.Tick) {
		c := n.raft.Load()
		if c == nil || n.ctx.Err() != nil {
			continue
		}
		if !n.complete.Load() && n.catchUp(c) {
			n.noteComplete()
		}
		n.unstick()
	}
}

// catchUp reports whether the tables hold everything that was acknowledged before it was called.
func (n *raftNode) catchUp(c *consensus) bool {
	ctx, cancel := context.WithTimeout(n.ctx, applyWait)
	defer cancel()
	if c.State() == raft.Leader {
		return n.await(ctx, func() raft.Future { return c.Barrier(enqueueWait) }) == nil
	}
	leader, ok := c.leader()
	if !ok || leader.ID == n.id {
		return false
	}
	st, err := n.statusOf(ctx, leader)
	if err != nil || !st.Complete {
		return false
	}
	return n.tables.WaitIndex(ctx, st.TableIndex) == nil
}

// stuckTransfer detects a leader that refuses every proposal. An interrupted handover can leave a flag set in Raft, and then the node refuses everything
// whenever it leads (raft issue 696).
type stuckTransfer struct {
	mu          sync.Mutex
	term        uint64    // of the refusals
	first, last time.Time // of the refusals in a row; zero for none
	next        time.Time // when restart may be tried again; used only by follow
}

// note records the outcome of a proposal in a term.
func (s *stuckTransfer) note(term uint64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		s.first, s.last = time.Time{}, time.Time{}
		return
	}
	s.last = time.Now()
	if s.first.IsZero() || s.term != term {
		s.first, s.term = s.last, term
	}
}

// lasted returns the time from the first refusal in a row to the last one in a term. It does not count the time since then, in which there may have been
// no proposal.
func (s *stuckTransfer) lasted(term uint64) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.term != term {
		return 0
	}
	return s.last.Sub(s.first)
}

// unstick restarts Raft if this gateway leads and has refused every proposal for much longer than a handover takes, which is one election timeout. If the
// restart fails, it tries again later.
func (n *raftNode) unstick() {
	c := n.raft.Load()
	if c == nil || time.Now().Before(n.stuck.next) {
		return
	}
	if !c.replacing.Load() && (c.State() != raft.Leader || n.stuck.lasted(c.CurrentTerm()) <= 4*n.timing.Election) {
		return
	}
	const text = "this leader refused every write because of a handover that did not end; Raft is started anew"
	n.alarms.set(alarmTransfer, text)
	if err := n.restart(c); err != nil {
		n.stuck.next = time.Now().Add(restartAgain * n.timing.Tick)
		n.alarms.set(alarmTransfer, fmt.Sprintf("%s: %v", text, err))
		n.logger.Error("raft not started anew", "error", err)
		return
	}
	n.alarms.set(alarmTransfer, "")
}

// restartAgain is how many ticks pass before the next try to restart Raft after a failure.
const restartAgain = 10
