package client

import (
	"context"
	"net/http"
	"net/url"
)

// RuleEffect counts the recorded devices that match one routing rule, or may match it.
type RuleEffect struct {
	Affected  int `json:"affected" doc:"Devices that the rule decides about when they connect next"`
	Moved     int `json:"moved" doc:"Those of them that are recorded in another cluster than the rule's"`
	Assigned  int `json:"assigned" doc:"Not affected, because an operator assigned, pinned or blocked them"`
	Earlier   int `json:"earlier" doc:"Not affected, because an earlier rule matches"`
	Uncertain int `json:"uncertain" doc:"May be affected, depending on what a record lacks, such as the listener"`
}

// RuleEffect looks at every device record. The read is strong, so it
// finds a rule that was just added through another gateway.
func (c *Client) RuleEffect(ctx context.Context, name string) (RuleEffect, error) {
	r := request{
		method: http.MethodGet, path: "/v1/rules", segments: []string{name, "effect"},
		query: url.Values{"consistency": {"strong"}},
	}
	return call[RuleEffect](ctx, c, r, previewWait)
}
