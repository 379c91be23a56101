package client

import (
	"context"
	"net/http"
	"slices"
	"strings"
)

// Assessment says what a change does to devices and applications. A harmless change has no findings.
type Assessment struct {
	Relocations []Relocation `json:"relocations,omitempty" doc:"Devices that go to another broker when they connect next"`
	Findings    []Finding    `json:"findings" nullable:"false" doc:"What would be lost, or could not be found out"`
}

// Relocation counts the devices that go from one cluster to another, or to another node of the same one.
type Relocation struct {
	From    string `json:"from" doc:"Name of a cluster"`
	To      string `json:"to" doc:"The same as from if they only change their node"`
	Devices int    `json:"devices" doc:"Number of devices"`
}

// Values of Finding.Severity.
const (
	SeverityLoss    = "loss"    // messages, subscriptions or devices are lost, or may be
	SeverityWarning = "warning" // nothing is lost, but clients or operators notice a difference
	SeverityUnknown = "unknown" // the gateway could not find out
)

// Finding is one thing that a change would cost, or that still depends on a broker.
type Finding struct {
	Kind     string   `json:"kind" doc:"Stable code, for programs" example:"sessions_left"`
	Severity string   `json:"severity" enum:"loss,warning,unknown" doc:"How serious the finding is"`
	Blocks   bool     `json:"blocks,omitempty" doc:"The change is refused unless the request has force=true"`
	Count    int      `json:"count" doc:"How many of the unit the message is about"`
	Unit     string   `json:"unit,omitempty" enum:"device,application,gateway,cluster,broker" doc:"What count counts"`
	Message  string   `json:"message" doc:"Explanation for people"`
	Examples []string `json:"examples,omitempty" doc:"Up to five keys or names of these"`
	Remedy   string   `json:"remedy" doc:"What to do about it"`
}

// Text returns the message and the remedy as one line.
func (f *Finding) Text() string { return strings.TrimSuffix(f.Message+"; "+f.Remedy, "; ") }

// Blocks reports whether the change needs force. a may be nil.
func (a *Assessment) Blocks() bool {
	return a != nil && slices.ContainsFunc(a.Findings, func(f Finding) bool { return f.Blocks })
}

// StopCheck answers whether the brokers of a cluster, or one of them, can be stopped without a loss.
type StopCheck struct {
	Safe     bool      `json:"safe" doc:"true only if there are no findings"`
	Findings []Finding `json:"findings" nullable:"false" doc:"What still waits there, or could not be found out"`
}

// CheckStop says what still depends on a node, or on all nodes of the cluster if node is empty. The gateway looks at
// every device record.
func (c *Client) CheckStop(ctx context.Context, cluster, node string) (StopCheck, error) {
	r := request{method: http.MethodGet, path: "/v1/clusters", segments: []string{cluster, "stop-check"}}
	if r.query = c.consistency(nil); node != "" {
		r.segments = []string{cluster, "nodes", node, "stop-check"}
	}
	return call[StopCheck](ctx, c, r, previewWait)
}
