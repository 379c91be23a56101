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
	Token       string    `json:"token" doc:"The secret for turnout serve --invite-file; it is shown only once"`
	ExpiresAt   time.Time `json:"expires_at"`
	Gateway     string    `json:"gateway" doc:"Name of the gateway that holds the authority"`
	PeerAddress string    `json:"peer_address" doc:"Its peer port, which the new gateway must reach"`
}

// CreateInvite creates a single-use invite for a new gateway.
func (c *Client) CreateInvite(ctx context.Context, in InviteRequest) (Invite, error) {
	var out Invite
	err := c.do(ctx, request{method: http.MethodPost, path: "/v1/gateways:invite", body: in}, 0, &out)
	return out, err
}
