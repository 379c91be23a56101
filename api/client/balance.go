package client

import (
	"context"
	"net/http"
	"time"
)

// Balance says how the sessions are spread over the gateways.
type Balance struct {
	Coverage
	Gateways    []GatewayShare `json:"gateways" doc:"Without excluded gateways and those that did not answer"`
	Excess      int            `json:"excess" doc:"Connections above the shares; 0 if each gateway is within 5 % of its share"`
	Seconds     int            `json:"seconds" doc:"How long closing them takes at the close rate"`
	Waiting     string         `json:"waiting,omitempty" doc:"Why a rebalance closes nothing at the moment"`
	ZonesUneven bool           `json:"zones_uneven,omitempty" doc:"Each zone is even, but the zones differ from each other"`
	Rebalance   *Rebalance     `json:"rebalance,omitempty" doc:"The running or latest rebalance"`
}

// Running reports whether a rebalance is running.
func (b *Balance) Running() bool { return b.Rebalance != nil && b.Rebalance.State == "running" }

// GatewayShare compares the sessions of a gateway with its share.
type GatewayShare struct {
	ID       string `json:"id" doc:"Of the gateway"`
	Name     string `json:"name" doc:"Of the gateway"`
	Zone     string `json:"zone,omitempty" doc:"Of the gateway"`
	Sessions int    `json:"sessions" doc:"Connected devices"`
	Share    int    `json:"share" doc:"Connections that it should have"`
	Excess   int    `json:"excess" doc:"Connections that a rebalance would close"`
	Spared   int    `json:"spared,omitempty" doc:"Connections that stay because of their keep alive; only in a dry run"`
}

// Rebalance is one attempt to spread the sessions evenly over the gateways.
type Rebalance struct {
	ID        uint64     `json:"id" doc:"Raft index of its start"`
	State     string     `json:"state" doc:"running, done, stopped (by itself) or cancelled (by an operator)"`
	Reason    string     `json:"reason,omitempty" doc:"Why it has stopped itself"`
	Automatic bool       `json:"automatic,omitempty" doc:"The setting rebalance.auto started it"`
	Excess    int        `json:"excess" doc:"At its start"`
	Closed    int        `json:"closed" doc:"Closed connections, without those of gateways that restarted meanwhile"`
	Started   time.Time  `json:"started" doc:"When it started"`
	Ended     *time.Time `json:"ended,omitempty" doc:"When it ended"`
}

// RebalanceResult answers a start or a stop.
type RebalanceResult struct {
	Balance
	Changed bool `json:"changed" doc:"false for a dry run, and if there was nothing to start or to stop"`
}

// RebalanceSettings apply to each rebalance of the gateways. Answers have all fields. In a patch, nil fields stay.
type RebalanceSettings struct {
	Auto                *bool     `json:"auto,omitempty" doc:"Start a rebalance when a gateway is 20 % and 50 connections away from its share"`
	AcrossZones         *bool     `json:"across_zones,omitempty" doc:"The load balancer may send a device to any zone"`
	MaxKeepAliveSeconds *uint16   `json:"max_keep_alive_seconds,omitempty" maximum:"65535" doc:"Spare devices with a longer keep alive; 65535 spares none; 0: the default, 600"`
	WarmUpSeconds       *uint16   `json:"warm_up_seconds,omitempty" maximum:"65535" doc:"Slow start of the load balancer; 0: the default, 60"`
	MaxReturnsPercent   *uint8    `json:"max_returns_percent,omitempty" maximum:"99" doc:"Stop if more devices return to gateways that have enough; 0: the default, 50"`
	Exclude             *[]string `json:"exclude,omitempty" doc:"Names of gateways that are not behind the load balancer"`
}

// WeightPlan has the moves that bring the clusters to their weights.
type WeightPlan struct {
	Clusters []ClusterTarget `json:"clusters" doc:"The clusters that take part"`
	Moves    []ProposedMove  `json:"moves" doc:"Start each when the one before it is done"`
	Warnings []string        `json:"warnings,omitempty" doc:"For people"`
}

// ClusterTarget compares the devices of a cluster with its weight.
type ClusterTarget struct {
	Name     string `json:"name" doc:"Of the cluster"`
	Weight   uint32 `json:"weight" doc:"Of the cluster"`
	Capacity int    `json:"capacity,omitempty" doc:"The lower one of capacity and max_devices"`
	Devices  int    `json:"devices" doc:"Device records"`
	Movable  int    `json:"movable" doc:"Of these, devices that the policy placed"`
	Target   int    `json:"target" doc:"Devices that it should have"`
}

// ProposedMove is one move of a WeightPlan.
type ProposedMove struct {
	Spec    MoveSpec `json:"spec" doc:"The body for POST /v1/moves"`
	Devices int      `json:"devices" doc:"How many it takes, after the moves before it"`
}

// Balance returns the shares of the gateways and their latest rebalance.
func (c *Client) Balance(ctx context.Context) (Balance, error) {
	return read[Balance](ctx, c, "/v1/rebalance", nil, nil)
}

// StartRebalance starts a rebalance of the gateways, unless they are even or one is running.
func (c *Client) StartRebalance(ctx context.Context, dryRun bool) (RebalanceResult, error) {
	w := WriteOptions{DryRun: dryRun}
	return call[RebalanceResult](ctx, c, request{method: http.MethodPost, path: "/v1/rebalance", query: w.query()}, previewWait)
}

// StopRebalance ends the running rebalance of the gateways, if there is one.
func (c *Client) StopRebalance(ctx context.Context) (RebalanceResult, error) {
	return call[RebalanceResult](ctx, c, request{method: http.MethodPost, path: "/v1/rebalance/stop"}, previewWait)
}

// PlanWeights proposes the moves that bring the clusters to their weights. It changes nothing.
func (c *Client) PlanWeights(ctx context.Context) (WeightPlan, error) {
	r := request{method: http.MethodGet, path: "/v1/moves:plan", query: c.consistency(nil)}
	return call[WeightPlan](ctx, c, r, previewWait)
}
