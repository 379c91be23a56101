package client

import (
	"context"
	"net/http"
	"time"
)

// Fleet is the replicated configuration: what operators decide, apart from single devices.
// Applying it does not touch a section that is nil.
type Fleet struct {
	Clusters map[string]ClusterSpec `json:"clusters,omitzero" doc:"By name; a field that is left out gets its default"`
	Rules    []Rule                 `json:"rules,omitzero" nullable:"false" doc:"Routing rules in their order"`
	Policy   *PolicyPut             `json:"policy,omitempty" doc:"For unknown devices"`
	Settings *SettingsPatch         `json:"settings,omitempty" doc:"A field that is left out stays as it is"`

	SharedTopics []FleetSharedTopic `json:"shared_topics,omitzero" nullable:"false" doc:"Topic filters whose messages cross between brokers"`
}

// FleetSharedTopic is what an operator decides about a shared topic.
type FleetSharedTopic struct {
	Filter     string   `json:"filter" doc:"Topic filter"`
	Clusters   []string `json:"clusters,omitempty" nullable:"false" doc:"Names of the clusters that it joins; default: * for all"`
	Credential string   `json:"credential,omitempty" doc:"Reference to the login at the brokers; default: that of each cluster's channel"`
}

// Actions of a FleetChange.
const (
	FleetAdd    = "add"
	FleetUpdate = "update"
	FleetRemove = "remove"
)

// FleetChange is the difference in one object.
type FleetChange struct {
	Action string       `json:"action" enum:"add,update,remove" doc:"What happens to the object"`
	Kind   string       `json:"kind" enum:"cluster,rule,rules,policy,settings" doc:"rules: their order; settings with a name: a shared topic"`
	Name   string       `json:"name,omitempty" doc:"Name of the object"`
	Fields []FleetField `json:"fields,omitempty"`
}

// FleetField is a value that differs.
type FleetField struct {
	Name string `json:"name" example:"channel.topic" doc:"Name of the field"`
	Old  string `json:"old,omitempty" doc:"As JSON; missing if it was not set"`
	New  string `json:"new,omitempty" doc:"As JSON; missing if it is no longer set"`
}

// FleetResult is what applying a Fleet did, or would do.
type FleetResult struct {
	Changes  []FleetChange `json:"changes" nullable:"false"`
	Kept     []string      `json:"kept,omitempty" doc:"Clusters, nodes, rules and shared topics that prune=true would remove"`
	Warnings []string      `json:"warnings,omitempty" doc:"What deserves attention, for people"`
	Devices  *RuleForecast `json:"devices,omitempty" doc:"With dry_run, if rules change: their effect on devices"`
	Index    uint64        `json:"index,omitempty" doc:"Raft index of the last write; missing if nothing was written"`
	Lagging  []string      `json:"lagging,omitzero" doc:"With wait=all: gateways that have not applied it yet"`

	Assessment *Assessment `json:"assessment,omitempty" doc:"What the change does to devices and applications; with dry_run always, otherwise if it does anything"`
}

// ApplyOptions say how to apply a Fleet.
type ApplyOptions struct {
	DryRun bool // change nothing
	Prune  bool // remove the clusters, static nodes, rules and shared topics that a given section does not have
	Force  bool // store rules although one of them could never apply, and apply although a finding blocks it
	// ChangeRing also replaces the ring that a rebalance gives a cluster. Otherwise that ring stays, with a warning.
	ChangeRing bool
}

const (
	// maxFleetAnswerBytes has room for the old and the new values of the largest fleet.
	maxFleetAnswerBytes = 512 << 20
	// clusterWait is added to the timeout for each cluster of a fleet, because each is a write of its own.
	clusterWait = time.Second
)

// ExportFleet returns the configuration. Applying it changes nothing.
func (c *Client) ExportFleet(ctx context.Context) (out Fleet, err error) {
	return read[Fleet](ctx, c, "/v1/fleet:export", nil, nil)
}

// ApplyFleet writes what differs from f. If any part of f is invalid, it writes nothing.
func (c *Client) ApplyFleet(ctx context.Context, f Fleet, o ApplyOptions, w WriteOptions) (out FleetResult, err error) {
	flags := map[string]bool{"dry_run": o.DryRun, "prune": o.Prune, "force": o.Force, "change_ring": o.ChangeRing}
	query := addFlags(w.query(), flags)
	r := request{method: http.MethodPost, path: "/v1/fleet:apply", query: query, header: w.header(), body: f}
	return call[FleetResult](ctx, c, r, previewWait+time.Duration(len(f.Clusters))*clusterWait+w.wait())
}
