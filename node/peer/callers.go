package peer

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
)

// callers decides whether a gateway that names this cluster is still a member. The link asks it for every call of a
// member, and for every read from a stream.
type callers struct {
	*core
	barrier func(context.Context) (uint64, error)
	// lastRemoved spares the leader a barrier for each call of a removed gateway that keeps running.
	lastRemoved atomic.Pointer[[]fsm.GatewayID]
}

const maxRememberedRemovals = 64

// checkMember returns nil for a member, fsm.ErrRemoved for a removed gateway, and another error if it cannot tell.
func (c *callers) checkMember(ctx context.Context, id fsm.GatewayID) error {
	if c.isListed(id) {
		return nil
	}
	var removed []fsm.GatewayID
	if last := c.lastRemoved.Load(); last != nil {
		removed = *last
	}
	if slices.Contains(removed, id) {
		return fsm.ErrRemoved
	}
	// The caller may have joined a moment ago. Its absence proves a removal only after this gateway has caught up.
	ctx, cancel := context.WithTimeout(ctx, c.timing.Handshake/2)
	defer cancel()
	_, err := c.barrier(ctx)
	if err == nil && !c.isListed(id) {
		err = c.awaitLeaderLog(ctx)
	}
	if c.isListed(id) {
		return nil
	}
	if err != nil {
		return err
	}
	removed = append([]fsm.GatewayID{id}, removed[:min(len(removed), maxRememberedRemovals-1)]...)
	c.lastRemoved.Store(&removed)
	return fsm.ErrRemoved
}

// awaitLeaderLog waits until this gateway's log has what the leader has applied. A barrier covers only the commands
// for the tables, and the entry that adds a gateway may follow the last of them.
func (c *callers) awaitLeaderLog(ctx context.Context) error {
	node := c.raft.Load()
	if node == nil {
		return errNotProposed
	}
	leader, ok := node.leader()
	if !ok {
		return errNotProposed
	} else if leader.ID == c.id {
		return nil
	}
	status, err := c.statusOf(ctx, leader)
	for err == nil && node.LastIndex() < status.Applied {
		sleep.For(ctx, c.timing.Heartbeat/10)
		err = ctx.Err()
	}
	return err
}

// isListed looks into the Raft configuration, which a removal changes first. Until Raft runs, it uses the roster.
func (c *callers) isListed(id fsm.GatewayID) bool {
	node := c.raft.Load()
	if node == nil {
		_, ok := c.tables.Topology().Gateway(id)
		return ok
	}
	return slices.ContainsFunc(node.servers(), func(s raft.Server) bool { return s.ID == raft.ServerID(id) })
}
