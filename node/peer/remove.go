package peer

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/peer/link"
)

// Paths of these calls.
const (
	pathRemove  = "/v1/remove"
	pathRemoved = "/v1/removed" // tells a gateway that it was removed
)

// removeRequest asks the leader to remove a gateway from the cluster for good.
type removeRequest struct {
	ID    fsm.GatewayID `cbor:"1,keyasint"`
	Force bool          `cbor:"2,keyasint,omitempty"`
	Wait  time.Duration `cbor:"3,keyasint"` // how long the sender will wait
	// Author is for the history of changes; nil writes no entry.
	Author *fsm.Author `cbor:"4,keyasint,omitempty"`
}

type removeReply struct {
	Index uint64 `cbor:"1,keyasint"` // of the change of the roster, 0 when it had no row
}

// remove is Peer.Remove.
func (a *admission) remove(ctx context.Context, r removeRequest) (index uint64, err error) {
	ctx, cancel := a.bound(ctx, a.timing.Hold+applyWait)
	defer cancel()
	for {
		index, err := a.tryRemove(ctx, r)
		if err == nil && r.ID != a.id { // a removed gateway gets no more entries
			err = a.tables.WaitIndex(ctx, index)
			if err != nil {
				return index, fsm.NewError(fsm.CodeTimeout, "", "removed, but the tables of this gateway have not reached index %d in time", index)
			}
		}
		if !errors.Is(err, errNotProposed) {
			return index, err
		}
		sleep.For(ctx, a.timing.Heartbeat/4)
		if ctx.Err() != nil {
			return 0, noLeader("nothing was changed: no leader could be reached")
		}
	}
}

// tryRemove tries once. errNotProposed means that nothing was changed and that it may be tried again.
func (a *admission) tryRemove(ctx context.Context, r removeRequest) (uint64, error) {
	c := a.raft.Load()
	if c == nil || ctx.Err() != nil {
		return 0, errNotProposed
	}
	if c.leads() {
		return a.removeHere(ctx, c, r)
	}
	leader, ok := c.leader()
	if !ok || leader.ID == a.id {
		return 0, errNotProposed
	}
	var (
		reply    removeReply
		notSent  *link.NotSentError
		answered *link.CallError
		status   *link.StatusError
	)
	r.Wait = link.Remaining(ctx, link.MaxWait)
	err := a.link.Call(ctx, leader, pathRemove, r, &reply)
	switch {
	case err == nil:
		return reply.Index, nil
	case errors.As(err, &notSent), errors.As(err, &answered) && answered.Code == fsm.CodeNoLeader:
		return 0, errNotProposed
	case errors.As(err, &answered):
		return 0, &fsm.Error{Code: answered.Code, Field: "id", Item: -1, Message: answered.Message}
	case errors.As(err, &status) && status.Status == http.StatusNotFound:
		return 0, fsm.NewError(fsm.CodeUnsupported, "", "the leader's release does not remove gateways")
	}
	a.logger.Info("no answer to a removal", "leader", leader.ID, "error", err)
	return 0, unknown("the connection to the leader broke before it answered")
}

// answerRemove removes a gateway if this one leads. It never forwards the request.
func (a *admission) answerRemove(ctx context.Context, c link.Request[removeRequest]) (removeReply, error) {
	ctx, cancel := context.WithTimeout(ctx, min(c.Body.Wait, link.MaxWait))
	defer cancel()
	node := a.raft.Load()
	if node == nil || !node.leads() {
		return removeReply{}, link.Refuse(fsm.CodeNoLeader, "not the leader")
	}
	index, err := a.removeHere(ctx, node, c.Body)
	return removeReply{Index: index}, convertToCallError(err, "not the leader")
}

// removeHere removes a gateway as the leader. It returns the index of the change of the roster, 0 if there was no row.
func (a *admission) removeHere(ctx context.Context, c *consensus, r removeRequest) (uint64, error) {
	id, force := r.ID, r.Force
	a.changing.Lock()
	defer a.changing.Unlock()
	if a.established.Load() != c.CurrentTerm() {
		return 0, errNotProposed // its tables and its configuration may be behind
	}
	f := c.GetConfiguration()
	if f.Error() != nil {
		return 0, errNotProposed
	}
	servers := f.Configuration().Servers
	i := slices.IndexFunc(servers, func(s raft.Server) bool { return s.ID == raft.ServerID(id) })
	_, listed := a.tables.Topology().Gateway(id)
	if i < 0 && !listed {
		return 0, fsm.NewError(fsm.CodeNotFound, "id", "no such gateway")
	}
	if i >= 0 {
		seen := a.lookAt(ctx, servers)
		if err := mayRemove(servers, i, seen, force); err != nil {
			return 0, err
		}
		if id == a.id {
			a.handOver(ctx, c, servers, seen)
			return 0, errNotProposed // the new leader must remove this gateway
		}
		err := a.await(ctx, func() raft.Future { return c.RemoveServer(raft.ServerID(id), f.Index(), enqueueWait) })
		if err := classifyRaftError(err); err != nil {
			return 0, err
		}
		a.logger.Warn("gateway removed", "removed", id, "voter", servers[i].Suffrage == raft.Voter, "force", force)
		a.spawn(func() { a.tellRemoved(servers[i]) })
	}
	if !listed {
		return 0, nil
	}
	var cmd fsm.Command = &fsm.RemoveGateway{ID: id}
	if r.Author != nil {
		cmd = &fsm.Recorded{Author: *r.Author, Command: cmd}
	}
	entry, err := fsm.Encode(cmd)
	if err != nil {
		return 0, err
	}
	res, err := a.apply(ctx, c, entry)
	if err != nil {
		return 0, err // errNotProposed too: the next try finds it out of the configuration and does this alone
	}
	return res.Index, res.Err()
}

// tellRemoved makes a removed gateway ask the leader about it. One that does not hear this asks when it has not heard the leader for a while.
func (a *admission) tellRemoved(s raft.Server) {
	at, err := link.ParseTarget(string(s.Address))
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(a.ctx, a.timing.Handshake)
	defer cancel()
	if err := a.link.Call(ctx, at, pathRemoved, struct{}{}, &struct{}{}); err != nil {
		a.logger.Debug("removed gateway not told of it", "removed", at.ID, "error", err)
	}
}

// seen is what a server just answered to the leader.
type seen struct {
	answers  bool
	draining bool
	applied  uint64
}

// lookAt asks all servers at once.
func (a *admission) lookAt(ctx context.Context, servers []raft.Server) []seen {
	out := make([]seen, len(servers))
	if self := slices.IndexFunc(servers, func(s raft.Server) bool { return s.ID == raft.ServerID(a.id) }); self >= 0 {
		out[self] = seen{answers: true, draining: a.draining.Load()}
	}
	a.askServers(ctx, servers, func(i int, st statusReply, err error) {
		if err == nil && st.ClusterID == a.clusterID() {
			out[i] = seen{answers: true, draining: st.Draining, applied: st.Applied}
		}
	})
	return out
}

// mayRemove refuses the removal of server i where it would do harm. seen is in the order of servers.
func mayRemove(servers []raft.Server, i int, seen []seen, force bool) error {
	if seen[i].answers && !seen[i].draining && !force {
		return fsm.NewError(fsm.CodeInUse, "id", "the gateway answers and is not draining: drain it first, or force its removal")
	}
	if servers[i].Suffrage != raft.Voter {
		return nil
	}
	left, answering := 0, 0
	for j, s := range servers {
		if j == i || s.Suffrage != raft.Voter {
			continue
		}
		left++
		if seen[j].answers {
			answering++
		}
	}
	if left == 0 {
		return fsm.NewError(fsm.CodeInUse, "id", "it is the only voter: the tables would be lost with it")
	}
	if margin(left, answering) < 0 {
		return fsm.NewError(fsm.CodeInUse, "id", "of the %d voters that would be left %d answer: they would be no quorum", left, answering)
	}
	return nil
}

// handOver gives leadership to the voter that has applied most, of those that answer.
func (a *admission) handOver(ctx context.Context, c *consensus, servers []raft.Server, seen []seen) {
	to := -1
	for i, s := range servers {
		if s.Suffrage == raft.Voter && s.ID != raft.ServerID(a.id) && seen[i].answers && (to < 0 || seen[i].applied > seen[to].applied) {
			to = i
		}
	}
	if to < 0 {
		return
	}
	err := a.await(ctx, func() raft.Future { return c.LeadershipTransferToServer(servers[to].ID, servers[to].Address) })
	if err != nil {
		a.logger.Warn("leadership not handed over", "to", servers[to].ID, "error", fmt.Errorf("transfer leadership: %w", err))
	}
}
