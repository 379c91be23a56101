package peer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer/link"
	"github.com/turnout-mqtt/turnout/node/peer/wire"
)

// admission decides who belongs to the cluster. The leader adds gateways (this file) and removes them (remove.go), in the Raft configuration and in
// the roster. Other gateways send it their requests. Changes to the configuration exclude each other with core.changing.
type admission struct {
	*core
	// apply puts an entry into the log of this gateway, which leads.
	apply func(context.Context, *consensus, []byte) (fsm.Result, error)
	// isDetached reports whether this gateway's cluster may be a second one, which must not grow.
	isDetached func() bool
}

// handleCalls registers the handlers for joining and removal.
func (a *admission) handleCalls() {
	link.Handle(a.link, link.Route{Path: pathJoin}, a.answerJoin)
	link.Handle(a.link, link.Route{Path: pathRemove, Members: true}, a.answerRemove)
}

// answerJoin adds a gateway if this one leads. Otherwise it forwards the request to the leader, once.
func (a *admission) answerJoin(ctx context.Context, c link.Request[joinRequest]) (joinReply, error) {
	ctx, cancel := context.WithTimeout(ctx, joinWait)
	defer cancel()
	node := a.raft.Load()
	if node == nil {
		return joinReply{}, link.Refuse(fsm.CodeNoLeader, "not a member of an installation")
	}
	if c.Body.Cluster != "" && c.Body.Cluster != a.clusterID() {
		return joinReply{}, link.Refuse(fsm.CodeConflict, "the gateway belongs to another installation")
	}
	if !c.Forwarded && c.Body.ID != c.From.Source {
		return joinReply{}, link.Refuse(fsm.CodeInvalid, "a gateway can join only for itself, not for another gateway")
	}
	if node.State() == raft.Leader {
		if err := a.admit(ctx, node, c.Body); err != nil {
			a.logger.Warn("gateway not admitted", "member", c.Body.ID, "error", err)
			return joinReply{}, err
		}
		return joinReply{Cluster: a.clusterID()}, nil
	}
	leader, ok := node.leader()
	if !ok || leader.ID == a.id || c.Forwarded {
		return joinReply{}, link.Refuse(fsm.CodeNoLeader, "no leader")
	}
	var reply joinReply
	if err := a.link.Forward(ctx, leader, pathJoin, c.Body, &reply); err != nil {
		var refused *link.CallError
		if errors.As(err, &refused) {
			return joinReply{}, refused
		}
		return joinReply{}, link.Refuse(fsm.CodeNoLeader, "the leader did not answer")
	}
	return reply, nil
}

// admit adds a gateway as a non-voter, or changes the address of a member. This gateway leads. Errors are of type *link.CallError.
func (a *admission) admit(ctx context.Context, node *consensus, req joinRequest) error {
	if !wire.IsID(req.ID) || len(req.Address) > wire.MaxAddress || wire.CheckAddress(req.Address) != nil {
		return link.Refuse(fsm.CodeInvalid, "id or address is malformed")
	}
	a.changing.Lock() // so that each change is decided on the latest configuration
	defer a.changing.Unlock()
	f := node.GetConfiguration()
	if f.Error() != nil {
		return link.Refuse(fsm.CodeNoLeader, "the leader cannot read its configuration")
	}
	servers := f.Configuration().Servers
	at := link.Target{ID: req.ID, Address: req.Address}
	var known *raft.Server
	for i := range servers {
		if servers[i].ID == raft.ServerID(req.ID) {
			known = &servers[i]
		}
	}
	level := max(a.tables.Topology().Features.Allowed(), a.raising)
	switch {
	case known == nil && a.established.Load() != node.CurrentTerm():
		return link.Refuse(fsm.CodeNoLeader, "the leader's term has just begun")
	case known == nil && a.isDetached():
		return link.Refuse(fsm.CodeConflict, "the gateway at this address is detached from its installation; join through a member")
	case known == nil && req.HasData:
		return link.Refuse(fsm.CodeNotFound, "not in the configuration of the installation: it was removed")
	case known != nil && !req.HasData && known.Suffrage == raft.Voter:
		// It has voted and acknowledged writes. With an empty disk it would vote again, and differently.
		return link.Refuse(fsm.CodeConflict, "this id is a voter's, but its data is gone: move the whole data directory aside, gateway-id too, and it joins as a new gateway; "+
			"a gateway that is being bootstrapped waits for its list of voters")
	case known != nil && known.Address == at.ServerAddress():
		return nil
	case known == nil && req.Features < level:
		return link.Refuse(fsm.CodeUnsupported, "this installation uses feature level %d, the release of the gateway knows %d: upgrade it", level, req.Features)
	}
	if known != nil { // checkMoved must hear who answers at each address now
		a.link.CloseIdleProbes()
	}
	there, err := a.checkReachable(ctx, at)
	if err != nil {
		return link.Refuse(fsm.CodeInvalid, "the leader cannot reach the gateway at its advertised address: %v", err)
	}
	if known == nil {
		err = a.removeStale(ctx, node, f, at)
	} else { // also for the leader itself, which may be the clone of an only voter
		err = a.checkMoved(ctx, known, there)
	}
	if err != nil {
		return err
	}
	if known != nil {
		// Raft takes no change before it has committed an entry in this term, and that may need the old address.
		if a.established.Load() != node.CurrentTerm() && a.await(ctx, func() raft.Future { return node.Barrier(enqueueWait) }) != nil {
			return link.Refuse(fsm.CodeNoLeader, "the leader's term has just begun")
		}
		defer node.transport.SuspendAddress(known.Address)()
	}
	change := func() raft.Future {
		if known != nil && known.Suffrage == raft.Voter {
			// This changes the address of a voter and nothing else. For a non-voter it would add a vote that nobody planned.
			return node.AddVoter(known.ID, at.ServerAddress(), f.Index(), enqueueWait)
		}
		return node.AddNonvoter(raft.ServerID(req.ID), at.ServerAddress(), 0, enqueueWait)
	}
	if err := a.await(ctx, change); err != nil {
		return link.Refuse(fsm.CodeNoLeader, "configuration not changed: %v", err)
	}
	a.logger.Info("gateway admitted", "member", req.ID, "address", req.Address, "known", known != nil)
	return nil
}

// checkReachable checks that the gateway answers at the address, and not another one.
func (a *admission) checkReachable(ctx context.Context, at link.Target) (statusReply, error) {
	if at.ID == a.id {
		if at.Address != a.address {
			return statusReply{}, errors.New(copiedLeader)
		}
		return statusReply{GossipAddress: a.gossip.Address()}, nil
	}
	return a.statusOf(ctx, at)
}

// checkMoved refuses a gateway with the id of a member that still answers at its own address: the data directory was copied, and the two would take the
// place from each other again and again. A member that can be reached at both addresses has the same gossip address at either.
func (a *admission) checkMoved(ctx context.Context, member *raft.Server, there statusReply) error {
	old, err := link.ParseTarget(string(member.Address))
	if err != nil {
		return nil
	}
	if st, err := a.statusOf(ctx, old); err != nil || st.GossipAddress == there.GossipAddress {
		return nil
	}
	return link.Refuse(fsm.CodeConflict, "a gateway with this id answers at %s: %s; move the copy aside, and this gateway joins as a new one",
		old.Address, copiedData)
}

// removeStale removes other servers with the newcomer's address from the configuration: the handshake has shown that the newcomer answers there. A
// server that answers elsewhere has moved, and stays. A voter that answers nowhere weakens every quorum. It is removed only if the voters that
// answer are a majority without it, because otherwise nobody could commit the change.
func (a *admission) removeStale(ctx context.Context, node *consensus, f raft.ConfigurationFuture, at link.Target) error {
	servers := f.Configuration().Servers
	for _, s := range servers {
		old, err := link.ParseTarget(string(s.Address))
		if err != nil || old.ID == at.ID || !sameAddress(old.Address, at.Address) {
			continue
		}
		if old.ID == a.id {
			return link.Refuse(fsm.CodeInvalid, "the address is the leader's own")
		}
		if a.answers(ctx, s) {
			continue
		}
		if s.Suffrage == raft.Voter {
			left := votersOf(servers)
			answering := 0
			for _, v := range left {
				if v.ID != s.ID && a.answers(ctx, v) {
					answering++
				}
			}
			if answering < (len(left)-1)/2+1 {
				return &link.CallError{Code: fsm.CodeNoLeader, Message: fmt.Sprintf(
					"a voter of another id, %s, is registered at this address, and only %d of the %d other voters answer: it is not removed now", old.ID, answering, len(left)-1)}
			}
		}
		if err := a.await(ctx, func() raft.Future { return node.RemoveServer(s.ID, f.Index(), enqueueWait) }); err != nil {
			return link.Refuse(fsm.CodeNoLeader, "a former gateway at this address could not be removed")
		}
		a.logger.Warn("stale gateway removed: another one answers at its address", "member", old.ID, "address", old.Address, "successor", at.ID)
		a.dropRow(ctx, node, old.ID)
		next := node.GetConfiguration()
		if next.Error() != nil {
			return link.Refuse(fsm.CodeNoLeader, "the leader cannot read its configuration")
		}
		return a.removeStale(ctx, node, next, at)
	}
	return nil
}

// dropRow removes a gateway from the roster that is no longer in the configuration.
func (a *admission) dropRow(ctx context.Context, node *consensus, id fsm.GatewayID) {
	entry, err := fsm.Encode(&fsm.RemoveGateway{ID: id})
	if err == nil {
		_, err = a.apply(ctx, node, entry)
	}
	if err != nil {
		a.logger.Warn("row of a removed gateway stays in the roster", "member", id, "error", err)
	}
}

// answers reports whether a server of the configuration is up and a member.
func (a *admission) answers(ctx context.Context, s raft.Server) bool {
	if s.ID == raft.ServerID(a.id) {
		return true
	}
	at, err := link.ParseTarget(string(s.Address))
	if err != nil {
		return false
	}
	st, err := a.statusOf(ctx, at)
	return err == nil && st.ClusterID == a.clusterID()
}

// sameAddress compares host and port as written: names are not resolved, since what they mean may change.
func sameAddress(one, other string) bool {
	host, port, err := net.SplitHostPort(one)
	if err != nil {
		return false
	}
	otherHost, otherPort, err := net.SplitHostPort(other)
	return err == nil && strings.EqualFold(host, otherHost) && port == otherPort
}
