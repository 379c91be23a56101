package client

import (
	"context"
	"net/http"
)

// MoveSessions counts what became of the sessions of a move's devices. The counts go on after the move has ended.
type MoveSessions struct {
	Carried    int           `json:"carried" doc:"Sessions whose subscriptions and queue have followed the device"`
	Waiting    int           `json:"waiting" doc:"Sessions that stay at the old broker until the device's next CONNECT"`
	NotCarried int           `json:"not_carried" doc:"Sessions that did not follow, or only in part; see reasons"`
	Reasons    []CarryReason `json:"reasons,omitempty"`
}

// CarryReason counts the devices with one outcome.
type CarryReason struct {
	About   string `json:"about" enum:"waiting,not_carried,retained" doc:"The count that it explains, or retained messages"`
	Reason  string `json:"reason" example:"not_connected" doc:"Code of the reason"`
	Detail  string `json:"detail" doc:"The reason as a sentence"`
	Devices int    `json:"devices" doc:"Number of devices"`
}

// ForceDeleteCluster is DeleteCluster, also if sessions wait there to be carried. Their messages are lost.
func (c *Client) ForceDeleteCluster(ctx context.Context, name string, w WriteOptions) (res WriteResult, err error) {
	r := request{method: http.MethodDelete, path: "/v1/clusters", segments: []string{name}}
	r.query, r.header = w.query(), w.header()
	r.query.Set("force", "true")
	return call[WriteResult](ctx, c, r, w.wait())
}
