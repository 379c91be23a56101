package autotls

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/internal/sleep"
	"github.com/turnout-mqtt/turnout/node/peer"
)

var (
	invitesCall = rpc.Method[inviteRequest, inviteReply]{Name: "invites", Codec: rpc.JSON, Timeout: inviteWait}
	// oldInviteCall is for earlier releases, which only create invites. The request is the time to live, as text.
	oldInviteCall = rpc.Method[[]byte, client.Invite]{Name: "invite", Codec: rpc.Bytes, ReplyCodec: rpc.JSON, Timeout: inviteWait}
	// memberCall does nothing, but is refused like every call of a removed gateway.
	memberCall = rpc.Method[rpc.None, rpc.None]{Name: "member", Codec: rpc.Bytes, Timeout: memberWait}
)

const (
	inviteWait   = 10 * time.Second
	memberWait   = time.Second
	historyWait  = 3 * time.Second
	historyRetry = 2 * time.Second
)

// inviteRequest asks the gateway with the authority to create, list or revoke.
type inviteRequest struct {
	Action string        `json:"action"`
	TTL    time.Duration `json:"ttl,omitempty"`
	ID     string        `json:"id,omitempty"`
	By     fsm.Author    `json:"by"`
}

type inviteReply struct {
	Created client.Invite         `json:"created"`
	Items   []client.InviteStatus `json:"items"` // the list, or the revoked invite; empty for an unknown id
	Index   uint64                `json:"index"` // of the authority's tables, after it wrote the history
}

func (s *Service) serveCalls(mux rpc.Mux) {
	memberCall.Serve(mux, func(context.Context, rpc.None) (rpc.None, error) { return rpc.None{}, nil })
	invitesCall.Serve(mux, s.answerRequest)
	oldInviteCall.Serve(mux, func(ctx context.Context, body []byte) (client.Invite, error) {
		ttl, err := time.ParseDuration(string(body))
		if err != nil {
			return client.Invite{}, fmt.Errorf("parse request: %w", err)
		}
		by := fsm.Author{Millis: time.Now().UnixMilli()}
		reply, err := s.answerRequest(ctx, inviteRequest{Action: "create", TTL: ttl, By: by})
		return reply.Created, err
	})
}

// CreateInvite implements api.Inviter.
func (s *Service) CreateInvite(ctx context.Context, ttl time.Duration) (client.Invite, error) {
	reply, err := s.askAuthority(ctx, inviteRequest{Action: "create", TTL: ttl, By: api.AuthorOf(ctx)})
	return reply.Created, err
}

// ListInvites implements api.InviteManager.
func (s *Service) ListInvites(ctx context.Context) ([]client.InviteStatus, error) {
	reply, err := s.askAuthority(ctx, inviteRequest{Action: "list"})
	return reply.Items, err
}

// RevokeInvite implements api.InviteManager.
func (s *Service) RevokeInvite(ctx context.Context, id string) (client.InviteStatus, error) {
	reply, err := s.askAuthority(ctx, inviteRequest{Action: "revoke", ID: id, By: api.AuthorOf(ctx)})
	if err != nil {
		return client.InviteStatus{}, err
	}
	if len(reply.Items) == 0 {
		return client.InviteStatus{}, fsm.NewError(fsm.CodeNotFound, "invite", "no such invite")
	}
	return reply.Items[0], nil
}

// askAuthority asks the running gateways in turn. One authority creates an invite. Lists and revocations go to all,
// because an operator may have copied the key to a second gateway.
func (s *Service) askAuthority(ctx context.Context, req inviteRequest) (out inviteReply, err error) {
	if s.dir == "" {
		return out, fsm.NewError(fsm.CodeConflict, "", "this gateway does not issue certificates: restart it with "+
			"--auto-tls --peer HOST:7400, or, if it has your own certificate, add gateways with --join")
	}
	if s.peer.Status().State == peer.StateRemoved { // members of earlier releases would answer
		return out, errRemoved
	}
	var failure error = fsm.NewError(fsm.CodeConflict, "", "no gateway with the authority's key answers: "+
		"start it, or replace the authority as docs/tasks/security.md describes")
	for _, m := range s.describeCluster().Members {
		if !m.Alive || s.isRemoved(m.ID) {
			continue
		}
		reply, err := s.askGateway(ctx, m.ID, req)
		switch code := fsm.CodeOf(err); {
		case code == fsm.CodeConflict || code == fsm.CodeInvalid || code == fsm.CodeNoLeader:
			return out, err
		case code == fsm.CodeUnsupported && failure != nil:
			failure = err
		case err == nil:
			wait, cancel := context.WithTimeout(ctx, memberWait)
			_ = s.tables.WaitIndex(wait, reply.Index) // so that the history of this gateway has the entry
			cancel()
			if req.Action == "create" {
				return reply, nil
			}
			out.Items, failure = append(out.Items, reply.Items...), nil
		}
	}
	return out, failure
}

func (s *Service) askGateway(ctx context.Context, id fsm.GatewayID, req inviteRequest) (reply inviteReply, err error) {
	reply, err = invitesCall.Ask(ctx, s.peer, id, req)
	if errors.Is(err, fsm.ErrUnsupported) && req.Action == "create" {
		reply.Created, err = oldInviteCall.Ask(ctx, s.peer, id, []byte(req.TTL.String()))
	}
	return reply, err
}

func (s *Service) answerRequest(ctx context.Context, req inviteRequest) (reply inviteReply, err error) {
	if s.authority == nil {
		return reply, fsm.NewError(fsm.CodeNotFound, "", "this gateway does not have the authority's key")
	}
	if err := s.peer.CheckActive(); err != nil { // two processes that rewrite the file could revive a used invite
		return reply, err
	}
	reply, err = s.changeInvites(req)
	if refused, ok := errors.AsType[*fsm.Error](err); ok {
		return reply, refused
	} else if err != nil {
		return reply, fsm.NewError(fsm.CodeConflict, "", "gateway %s cannot read or store invites: %v", s.name, err)
	}
	if req.Action != "list" {
		s.writeHistory(ctx)
		reply.Index = s.tables.Index()
	}
	return reply, nil
}

func (s *Service) changeInvites(req inviteRequest) (reply inviteReply, err error) {
	switch req.Action {
	case "create":
		token, status, err := s.authority.CreateInviteBy(req.TTL, req.By)
		reply.Created = client.Invite{
			ID: status.ID, Token: token, ExpiresAt: status.Expires, Gateway: s.name, PeerAddress: s.peer.Addr(),
		}
		return reply, err
	case "list":
		list, err := s.authority.ListInvites()
		for _, status := range list {
			reply.Items = append(reply.Items, client.InviteStatus(status))
		}
		return reply, err
	case "revoke":
		status, err := s.authority.RevokeInvite(req.ID, req.By)
		if errors.Is(err, fsm.ErrNotFound) {
			return reply, nil
		}
		reply.Items = []client.InviteStatus{client.InviteStatus(status)}
		return reply, err
	}
	return reply, fsm.NewError(fsm.CodeUnsupported, "", "the gateway's release does not know this request")
}

// writeHistory tries once. What it cannot write stays in the authority's file for the next attempt.
func (s *Service) writeHistory(ctx context.Context) {
	if s.tables.Topology().Features < fsm.Level7 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, historyWait)
	defer cancel()
	err := s.authority.WriteHistory(func(c fsm.Command) error {
		_, err := s.peer.Propose(ctx, c)
		return err
	}, s.peer.CheckActive)
	if err != nil {
		s.log.Debug("invites are not in the history yet", "error", err)
	}
}

// KeepHistory writes the entries that had to wait, until ctx ends.
func (s *Service) KeepHistory(ctx context.Context) {
	for s.authority != nil && sleep.For(ctx, historyRetry) {
		s.writeHistory(ctx)
	}
}

var errRemoved = &fsm.Error{
	Code: fsm.CodeNoLeader, Item: -1, Cause: fsm.ErrRemoved,
	Message: "the gateway with the authority was removed from its installation",
}

// checkIssuer keeps a removed or detached gateway from using the authority's key. It asks the others, because it may
// not know of its removal yet. Their silence is no refusal: invites must work without a quorum.
func (s *Service) checkIssuer() error {
	if s.peer.Detached() {
		return fsm.NewError(fsm.CodeConflict, "", "gateway %s is detached from its installation; see turnout status", s.name)
	}
	if s.peer.Status().State == peer.StateRemoved {
		return errRemoved
	}
	for _, r := range memberCall.Broadcast(context.Background(), s.peer, rpc.None{}) {
		if errors.Is(r.Err, fsm.ErrRemoved) {
			return errRemoved
		}
	}
	return nil
}
