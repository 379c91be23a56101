package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/peer"
)

const (
	callInvite  = "invite"  // of earlier releases: the request is the time to live, as text
	callInvites = "invites" // the request is an inviteRequest
	callMember  = "member"  // does nothing, but is refused like every call of a removed gateway

	memberWait  = time.Second
	historyWait = 3 * time.Second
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

func (v *invites) calls() map[string]peer.Call {
	return map[string]peer.Call{
		callMember: func(context.Context, []byte) ([]byte, error) { return nil, nil },
		callInvites: func(ctx context.Context, body []byte) ([]byte, error) {
			var req inviteRequest
			if err := json.Unmarshal(body, &req); err != nil {
				return nil, fmt.Errorf("parse request: %w", err)
			}
			reply, err := v.answerRequest(ctx, req)
			if err != nil {
				return nil, err
			}
			return json.Marshal(reply)
		},
		callInvite: func(ctx context.Context, body []byte) ([]byte, error) {
			ttl, err := time.ParseDuration(string(body))
			if err != nil {
				return nil, fmt.Errorf("parse request: %w", err)
			}
			by := fsm.Author{Millis: time.Now().UnixMilli()}
			reply, err := v.answerRequest(ctx, inviteRequest{Action: "create", TTL: ttl, By: by})
			if err != nil {
				return nil, err
			}
			return json.Marshal(reply.Created)
		},
	}
}

// CreateInvite implements api.Inviter.
func (v *invites) CreateInvite(ctx context.Context, ttl time.Duration) (client.Invite, error) {
	reply, err := v.askAuthority(ctx, inviteRequest{Action: "create", TTL: ttl, By: api.AuthorOf(ctx)})
	return reply.Created, err
}

// ListInvites implements api.InviteManager.
func (v *invites) ListInvites(ctx context.Context) ([]client.InviteStatus, error) {
	reply, err := v.askAuthority(ctx, inviteRequest{Action: "list"})
	return reply.Items, err
}

// RevokeInvite implements api.InviteManager.
func (v *invites) RevokeInvite(ctx context.Context, id string) (client.InviteStatus, error) {
	reply, err := v.askAuthority(ctx, inviteRequest{Action: "revoke", ID: id, By: api.AuthorOf(ctx)})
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
func (v *invites) askAuthority(ctx context.Context, req inviteRequest) (out inviteReply, err error) {
	if v.dir == "" {
		return out, fsm.NewError(fsm.CodeConflict, "", "this gateway does not issue certificates: restart it with "+
			"--auto-tls --peer HOST:7400, or, if it has your own certificate, add gateways with --join")
	}
	if v.peer.Status().State == peer.StateRemoved { // members of earlier releases would answer
		return out, errRemoved
	}
	var failure error = fsm.NewError(fsm.CodeConflict, "", "no gateway with the authority's key answers: "+
		"start it, or replace the authority as docs/getting-started/invites.md describes")
	for _, m := range v.describeCluster().Members {
		if !m.Alive || v.isRemoved(m.ID) {
			continue
		}
		reply, err := v.askGateway(ctx, m.ID, req)
		switch code := fsm.CodeOf(err); {
		case code == fsm.CodeConflict || code == fsm.CodeInvalid || code == fsm.CodeNoLeader:
			return out, err
		case code == fsm.CodeUnsupported && failure != nil:
			failure = err
		case err == nil:
			wait, cancel := context.WithTimeout(ctx, memberWait)
			_ = v.tables.WaitIndex(wait, reply.Index) // so that the history of this gateway has the entry
			cancel()
			if req.Action == "create" {
				return reply, nil
			}
			out.Items, failure = append(out.Items, reply.Items...), nil
		}
	}
	return out, failure
}

func (v *invites) askGateway(ctx context.Context, id fsm.GatewayID, req inviteRequest) (reply inviteReply, err error) {
	body, err := json.Marshal(req)
	if err != nil {
		return reply, fmt.Errorf("encode request: %w", err)
	}
	var into any = &reply
	body, err = v.peer.Ask(ctx, id, callInvites, body)
	if errors.Is(err, fsm.ErrUnsupported) && req.Action == "create" {
		into = &reply.Created
		body, err = v.peer.Ask(ctx, id, callInvite, []byte(req.TTL.String()))
	}
	if err == nil {
		err = json.Unmarshal(body, into)
	}
	return reply, err
}

func (v *invites) answerRequest(ctx context.Context, req inviteRequest) (reply inviteReply, err error) {
	if v.authority == nil {
		return reply, fsm.NewError(fsm.CodeNotFound, "", "this gateway does not have the authority's key")
	}
	if err := v.peer.CheckActive(); err != nil { // two processes that rewrite the file could revive a used invite
		return reply, err
	}
	reply, err = v.changeInvites(req)
	var refused *fsm.Error
	if errors.As(err, &refused) {
		return reply, refused
	} else if err != nil {
		return reply, fsm.NewError(fsm.CodeConflict, "", "gateway %s cannot read or store invites: %v", v.name, err)
	}
	if req.Action != "list" {
		v.writeHistory(ctx)
		reply.Index = v.tables.Index()
	}
	return reply, nil
}

func (v *invites) changeInvites(req inviteRequest) (reply inviteReply, err error) {
	switch req.Action {
	case "create":
		token, s, err := v.authority.CreateInviteBy(req.TTL, req.By)
		reply.Created = client.Invite{
			ID: s.ID, Token: token, ExpiresAt: s.Expires, Gateway: v.name, PeerAddress: v.peer.Addr(),
		}
		return reply, err
	case "list":
		list, err := v.authority.ListInvites()
		for _, s := range list {
			reply.Items = append(reply.Items, client.InviteStatus(s))
		}
		return reply, err
	case "revoke":
		s, err := v.authority.RevokeInvite(req.ID, req.By)
		if errors.Is(err, fsm.ErrNotFound) {
			return reply, nil
		}
		reply.Items = []client.InviteStatus{client.InviteStatus(s)}
		return reply, err
	}
	return reply, fsm.NewError(fsm.CodeUnsupported, "", "the gateway's release does not know this request")
}

// writeHistory tries once. What it cannot write stays in the authority's file for the next attempt.
func (v *invites) writeHistory(ctx context.Context) {
	if v.tables.Topology().Features < fsm.Level7 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, historyWait)
	defer cancel()
	err := v.authority.WriteHistory(func(c fsm.Command) error {
		_, err := v.peer.Propose(ctx, c)
		return err
	}, v.peer.CheckActive)
	if err != nil {
		v.log.Debug("invites are not in the history yet", "error", err)
	}
}

// keepHistory writes the entries that had to wait, until ctx ends.
func (v *invites) keepHistory(ctx context.Context) {
	for v.authority != nil {
		select {
		case <-time.After(2 * time.Second):
			v.writeHistory(ctx)
		case <-ctx.Done():
			return
		}
	}
}

var errRemoved = &fsm.Error{
	Code: fsm.CodeNoLeader, Item: -1, Cause: fsm.ErrRemoved,
	Message: "the gateway with the authority was removed from its cluster",
}

// checkIssuer keeps a removed or detached gateway from using the authority's key. It asks the others, because it may
// not know of its removal yet. Their silence is no refusal: invites must work without a quorum.
func (v *invites) checkIssuer() error {
	if v.peer.Detached() {
		return fsm.NewError(fsm.CodeConflict, "", "gateway %s is detached from its cluster; see turnout status", v.name)
	}
	if v.peer.Status().State == peer.StateRemoved {
		return errRemoved
	}
	ctx, cancel := context.WithTimeout(context.Background(), memberWait)
	defer cancel()
	for _, r := range v.peer.AskAll(ctx, callMember, nil) {
		if errors.Is(r.Err, fsm.ErrRemoved) {
			return errRemoved
		}
	}
	return nil
}
