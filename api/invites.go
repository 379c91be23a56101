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
}

type createInviteInput struct {
	Body client.InviteRequest
}

func (a *API) createInvite(ctx context.Context, in *createInviteInput) (*answer[client.Invite], error) {
	if a.inviter == nil {
		return nil, newProblem(http.StatusConflict, string(fsm.CodeConflict), "this gateway creates no invites")
	}
	ttl := cmp.Or(time.Duration(in.Body.TTLSeconds)*time.Second, client.DefaultInviteTTL)
	invite, err := a.inviter.CreateInvite(ctx, ttl)
	var refused *fsm.Error
	if errors.As(err, &refused) && refused.Code == fsm.CodeConflict {
		return nil, newProblem(http.StatusConflict, string(refused.Code), refused.Message)
	} else if err != nil {
		return nil, err
	}
	return list(a.tables.Index(), invite), nil
}
