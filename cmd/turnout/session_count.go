package main

import (
	"context"
	"fmt"
	"slices"

	"github.com/turnout-mqtt/turnout/api/client"
)

// sessionCounts are the sessions of all gateways, for a column of a list. Without an answer every count is unknown, and the list is shown all the same.
type sessionCounts struct {
	client.SessionCounts
	known bool
}

func (a *app) countSessions(ctx context.Context, cl *client.Client, verb string) sessionCounts {
	counts, err := cl.SessionCounts(ctx)
	if err != nil {
		fmt.Fprintf(a.stderr, "turnout: %s: the numbers of connections are missing: %s\n", verb, oneLine(a.describe(err)))
		return sessionCounts{}
	}
	if counts.Partial {
		a.warnMissing(ctx, cl, verb, counts.Missing)
	}
	return sessionCounts{counts, true}
}

// gatewayNames returns the names of gateways, and the ids of those that have none.
func gatewayNames(ctx context.Context, cl *client.Client, ids []string) []string {
	if len(ids) == 0 {
		return nil
	}
	gateways, err := cl.Gateways(ctx)
	if err != nil {
		return ids
	}
	out := slices.Clone(ids)
	for _, g := range gateways {
		if i := slices.Index(ids, g.ID); i >= 0 && g.Name != "" {
			out[i] = g.Name
		}
	}
	return out
}

// of sums up the sessions of a cluster, or of one of its nodes; nil if they are not known.
func (s sessionCounts) of(cluster, node string) *int {
	if !s.known {
		return nil
	}
	sum := 0
	for _, n := range s.Nodes {
		if n.Cluster == cluster && (node == "" || n.Node == node) {
			sum += n.Sessions
		}
	}
	return &sum
}

// through returns the sessions of a gateway; nil if it did not answer.
func (s sessionCounts) through(gateway string) *int {
	for _, g := range s.Gateways {
		if g.ID == gateway {
			return &g.Sessions
		}
	}
	return nil
}

// What --output json adds to the API's objects.
type (
	countedCluster struct {
		client.Cluster
		Sessions *int `json:"sessions,omitempty"`
	}
	countedNode struct {
		client.Node
		Sessions *int `json:"sessions,omitempty"`
	}
	countedGateway struct {
		client.Gateway
		Sessions *int `json:"sessions,omitempty"`
	}
	items[T any] struct {
		Items []T `json:"items"`
	}
)
