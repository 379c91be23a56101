package client

import (
	"context"
	"net/http"
	"time"
)

// DefaultInviteTTL is how long an invite is valid unless the request says otherwise.
const DefaultInviteTTL = 15 * time.Minute

// InviteRequest asks for an invite.
type InviteRequest struct {
	TTLSeconds uint32 `json:"ttl_seconds,omitempty" maximum:"86400" doc:"How long the invite is valid; left out: 900"`
}

// Invite lets one gateway join the cluster.
type Invite struct {
	ID          string    `json:"id,omitempty" doc:"Names the invite in lists and in the history; it is no secret"`
	Token       string    `json:"token" doc:"The secret for turnout serve --invite-file; it is shown only once"`
	ExpiresAt   time.Time `json:"expires_at" doc:"When it expires"`
	Gateway     string    `json:"gateway" doc:"Name of the gateway that holds the authority"`
	PeerAddress string    `json:"peer_address" doc:"Its peer port, which the new gateway must reach"`
}

// CreateInvite creates a single-use invite for a new gateway.
func (c *Client) CreateInvite(ctx context.Context, in InviteRequest) (Invite, error) {
	return call[Invite](ctx, c, request{method: http.MethodPost, path: "/v1/gateways:invite", body: in}, 0)
}

// InviteStatus describes an invite without its secret.
type InviteStatus struct {
	ID        string    `json:"id" doc:"Id of the invite"`
	State     string    `json:"state" doc:"open, used, expired or revoked"`
	CreatedBy string    `json:"created_by,omitempty" doc:"Name of the API token"`
	UsedBy    string    `json:"used_by,omitempty" doc:"Name of the gateway that used it"`
	Created   time.Time `json:"created_at,omitzero" required:"false" doc:"When it was created"`
	Expires   time.Time `json:"expires_at" doc:"When it expires"`
}

// InviteList has each invite until a day after it expired.
type InviteList struct {
	Items []InviteStatus `json:"items"`
}

// Invites lists the invites, the newest first.
func (c *Client) Invites(ctx context.Context) ([]InviteStatus, error) {
	out, err := call[InviteList](ctx, c, request{method: http.MethodGet, path: "/v1/invites"}, 0)
	return out.Items, err
}

// RevokeInvite cancels an invite that no gateway has used.
func (c *Client) RevokeInvite(ctx context.Context, id string) (InviteStatus, error) {
	return call[InviteStatus](ctx, c, request{method: http.MethodDelete, path: "/v1/invites", segments: []string{id}}, 0)
}
