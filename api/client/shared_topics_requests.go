package client

import (
	"context"
	"net/http"
)

// SharedTopicSpec says how to share a filter. A field that is left out keeps its value, so that repeating a request
// never widens the sharing.
type SharedTopicSpec struct {
	Clusters   []string `json:"clusters,omitempty" minItems:"1" doc:"Names of the clusters to join, or * for all, also future ones. Left out: as before, or all for a new filter"`
	Credential *string  `json:"credential,omitempty" doc:"Reference to user:password for the brokers; empty: that of each cluster's channel. Left out: as before" example:"file:/run/secrets/share"`
}

// ShareResult is the answer to a request to share a filter, or to its dry run.
type ShareResult struct {
	WriteResult
	Clusters []string `json:"clusters" nullable:"false" doc:"Names of the present clusters that the filter joins"`
	Brokers  int      `json:"brokers" doc:"Members: a cluster whose nodes share messages counts once, any other once for each node"`
}

const sharedTopicsPath = "/v1/shared-topics"

// SharedTopics lists the shared topics with their states.
func (c *Client) SharedTopics(ctx context.Context) (SharedTopicList, error) {
	return read[SharedTopicList](ctx, c, sharedTopicsPath, nil, nil)
}

// SharedTopic returns one shared topic. filter is compared letter by letter.
func (c *Client) SharedTopic(ctx context.Context, filter string) (SharedTopic, error) {
	return read[SharedTopic](ctx, c, sharedTopicsPath, []string{filter}, nil)
}

// ShareTopic shares a filter, changes a shared one, or restarts one that was stopped. The gateway first tries the login
// at each member, and a refusal there needs w.Force.
func (c *Client) ShareTopic(ctx context.Context, filter string, spec SharedTopicSpec, w WriteOptions) (ShareResult, error) {
	r := request{
		method: http.MethodPut, path: sharedTopicsPath, segments: []string{filter},
		query: w.query(), header: w.header(), body: spec,
	}
	return call[ShareResult](ctx, c, r, w.wait())
}

// UnshareTopic ends the sharing of a filter.
func (c *Client) UnshareTopic(ctx context.Context, filter string, w WriteOptions) (WriteResult, error) {
	return c.write(ctx, http.MethodDelete, sharedTopicsPath, []string{filter}, nil, w)
}
