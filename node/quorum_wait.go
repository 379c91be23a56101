package node

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/peer"
)

// stayingCall succeeds if the gateway is ready and does not stop.
var stayingCall = rpc.Method[rpc.None, rpc.None]{Name: "staying", Codec: rpc.Bytes}

const (
	quorumPoll = 500 * time.Millisecond
	// lostQuorumPolls is how many polls in a row must find the quorum lost anyway. One missed answer proves nothing.
	lostQuorumPolls = 3
)

// quorumWait delays the stop of a voter while another voter is down and the quorum depends on this one. Kubernetes
// needs it: a rolling update may delete a pod while another is down.
type quorumWait struct {
	limit time.Duration // 0: never wait
	peer  *peer.Resumable
	log   *slog.Logger
}

func (n *Node) answerStaying(context.Context, rpc.None) (rpc.None, error) {
	if n.draining.Load() || !n.peer.Ready() {
		return rpc.None{}, fsm.NewError(fsm.CodeConflict, "", "the gateway is starting or stopping")
	}
	return rpc.None{}, nil
}

// awaitVoters returns when the quorum no longer depends on this gateway, or at the limit. Voters that stop too count as
// down, so a stop of all gateways does not wait: the quorum is lost either way.
func (q quorumWait) awaitVoters(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, q.limit)
	defer cancel()
	for lost, logged := 0, false; ctx.Err() == nil; {
		voters, staying := q.countVoters(ctx)
		switch quorum := voters/2 + 1; {
		case voters < 3 || staying >= quorum: // fewer than three voters have no quorum to spare in any case
			return
		case staying+1 < quorum:
			if lost++; lost == lostQuorumPolls {
				return
			}
		default:
			if !logged {
				q.log.Warn("waiting for another voter, because stopping now would lose the quorum", "limit", q.limit)
			}
			lost, logged = 0, true
		}
		if !sleep.For(ctx, quorumPoll) {
			q.log.Warn("no other voter returned in time; stopping although the quorum is lost")
		}
	}
}

// countVoters returns the number of voters, and how many of the others stay. Both are 0 if this gateway has no vote.
func (q quorumWait) countVoters(ctx context.Context) (voters, staying int) {
	isVoter := map[fsm.GatewayID]bool{}
	for _, s := range q.peer.Status().Servers {
		if s.Voter {
			isVoter[s.ID] = true
		}
	}
	if !isVoter[q.peer.ID()] {
		return 0, 0
	}
	for _, r := range stayingCall.Broadcast(ctx, q.peer, rpc.None{}) {
		stays := r.Err == nil || errors.Is(r.Err, fsm.ErrUnsupported) // an earlier release runs, at least
		if stays && isVoter[r.Gateway] && r.Gateway != q.peer.ID() {
			staying++
		}
	}
	return len(isVoter), staying
}
