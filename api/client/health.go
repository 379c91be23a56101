package client

import "context"

// The verdicts of FleetHealth.
const (
	VerdictHealthy   = "healthy"
	VerdictDegraded  = "degraded"
	VerdictUnhealthy = "unhealthy"
)

// FleetHealth is one verdict on all gateways and broker clusters. Gateways that reach each other give the same one.
type FleetHealth struct {
	Verdict  string          `json:"verdict" enum:"healthy,degraded,unhealthy" doc:"unhealthy: an alarm is on"`
	Problems []HealthProblem `json:"problems" nullable:"false" doc:"Alarms first; empty when healthy"`
	Warnings []string        `json:"warnings,omitempty" nullable:"false" doc:"Risks of the setup, which do not change the verdict"`
	Coverage
}

// HealthProblem is something that needs attention. It is listed once, however many gateways report it.
type HealthProblem struct {
	Kind     string   `json:"kind" doc:"alarm, gateway, standby, discovery or node"`
	Alarm    string   `json:"alarm,omitempty" doc:"Name of the alarm"`
	Gateways []string `json:"gateways,omitempty" doc:"Names of the gateways that have or report the problem"`
	Cluster  string   `json:"cluster,omitempty" doc:"Name of the cluster"`
	Node     string   `json:"node,omitempty" doc:"Name of the node"`
	Text     string   `json:"text" doc:"Explanation for people"`
	Remedy   string   `json:"remedy,omitempty" doc:"What to do next"`
	CausedBy *int     `json:"caused_by,omitempty" doc:"Index in problems of the cause, which has no cause itself"`
}

// FleetHealth asks all gateways what needs attention.
func (c *Client) FleetHealth(ctx context.Context) (FleetHealth, error) {
	return get[FleetHealth](ctx, c, "/v1/health", nil, nil)
}
