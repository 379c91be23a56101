package api

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// Inviter creates invites for new gateways.
type Inviter interface {
	// CreateInvite returns an *fsm.Error with CodeConflict if no authority can create one.
	CreateInvite(ctx context.Context, ttl time.Duration) (client.Invite, error)
}

func (a *API) registerInvites() {
	register(a, RoleAdmin, op("create-invite", http.MethodPost, "/v1/gateways:invite",
		"Create a single-use invite with which a new gateway gets its certificate and joins"), a.createInvite)
	register(a, RoleRead, get("list-invites", "/v1/invites", "List invites without their secrets"), a.listInvites)
	register(a, RoleAdmin, op("revoke-invite", http.MethodDelete, "/v1/invites/{invite}",
		"Cancel an invite that no gateway has used"), a.revokeInvite)
}

type createInviteInput struct {
	Body client.InviteRequest
}

func (a *API) createInvite(ctx context.Context, in *createInviteInput) (*answer[client.Invite], error) {
	if a.opts.Inviter == nil {
		return nil, explainInviteError(errNoInvites)
	}
	ttl := cmp.Or(time.Duration(in.Body.TTLSeconds)*time.Second, client.DefaultInviteTTL)
	invite, err := a.opts.Inviter.CreateInvite(ctx, ttl)
	if err != nil {
		return nil, explainInviteError(err)
	}
	return list(a.tables.Index(), invite), nil
}

// InviteManager lists and revokes invites. Its errors are like those of [Inviter].
type InviteManager interface {
	ListInvites(ctx context.Context) ([]client.InviteStatus, error)
	RevokeInvite(ctx context.Context, id string) (client.InviteStatus, error)
}

var errNoInvites = fsm.NewError(fsm.CodeConflict, "", "this gateway creates no invites")

// explainInviteError makes the message of a conflict the problem's detail.
func explainInviteError(err error) error {
	var refused *fsm.Error
	if errors.As(err, &refused) && refused.Code == fsm.CodeConflict {
		return newProblem(http.StatusConflict, string(refused.Code), refused.Message)
	}
	return err
}

func (a *API) listInvites(ctx context.Context, _ *struct{}) (*answer[client.InviteList], error) {
	manager, ok := a.opts.Inviter.(InviteManager)
	if !ok {
		return nil, explainInviteError(errNoInvites)
	}
	items, err := manager.ListInvites(ctx)
	if err != nil {
		return nil, explainInviteError(err)
	}
	return list(a.tables.Index(), client.InviteList{Items: append([]client.InviteStatus{}, items...)}), nil
}

type revokeInviteInput struct {
	Invite string `path:"invite" doc:"Id of an invite"`
}

func (a *API) revokeInvite(ctx context.Context, in *revokeInviteInput) (*answer[client.InviteStatus], error) {
	manager, ok := a.opts.Inviter.(InviteManager)
	if !ok {
		return nil, explainInviteError(errNoInvites)
	}
	status, err := manager.RevokeInvite(ctx, in.Invite)
	if err != nil {
		return nil, explainInviteError(err)
	}
	return list(a.tables.Index(), status), nil
}
