package api

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// SessionActivity asks all gateways which devices are connected, and which are the busiest.
type SessionActivity interface {
	// RankSessions returns within seconds after q.Window, whatever the gateways do.
	RankSessions(ctx context.Context, q RankingQuery) client.SessionRanking
	// FindPresence takes up to client.MaxPresenceKeys keys, and returns within seconds.
	FindPresence(ctx context.Context, keys []fsm.DeviceKey) client.PresenceList
}

// RankingQuery is a validated client.RankingQuery. Zero filters select all sessions.
type RankingQuery struct {
	Cluster fsm.ClusterID
	Node    fsm.NodeID
	Gateway fsm.GatewayID
	By      string
	Window  time.Duration
	Limit   int
	Count   string
}

const minRankingWindow = 100 * time.Millisecond

func (a *API) registerActivity() {
	rankOp := get("rank-sessions", "/v1/sessions:top",
		"Rank the live connections of all gateways by traffic")
	rankOp.Description = "Each gateway reads its counters at both ends of the window, which takes about 8 bytes per " +
		"connection. It runs eight measurements at a time, and further ones wait. A gateway is named in " +
		"`missing` during a hand-over, or if it has not answered 5 s after the window."
	register(a, RoleRead, rankOp, a.rankSessions)
	register(a, RoleRead, get("list-offenders", "/v1/devices:offenders",
		"List the devices above their limits, the worst first"), a.listOffenders)
	findOp := get("find-presence", "/v1/devices:presence",
		"Find out which of several devices are connected")
	findOp.Description = "Percent-encode the array of keys, and keep the URL under 15 KB. A device is `connected`, " +
		"`offline`, or `unknown` if a gateway did not answer. `cluster` and `node` are those of its " +
		"newest connection."
	register(a, RoleRead, findOp, a.findPresence)
}

type rankSessionsInput struct {
	Cluster string `query:"cluster" doc:"Name of the broker cluster"`
	Node    string `query:"node" doc:"Name of the node; needs cluster"`
	Gateway string `query:"gateway" doc:"Id of the gateway"`
	By      string `query:"by" enum:"both,from_device,to_device" default:"both" doc:"Direction that decides the rank"`
	Window  string `query:"window" default:"2s" doc:"How long to measure, 100ms to 20s. 0s ranks by the bytes since each connection began"`
	Limit   int    `query:"limit" minimum:"1" maximum:"1000" default:"20" doc:"Length of the ranking"`
	Count   string `query:"count" enum:"bytes,messages,connects" doc:"What traffic counts; left out: bytes. connects ranks devices, whose items have only key, client_id, cluster, remote and since of the last connect"`
}

func (a *API) rankSessions(ctx context.Context, in *rankSessionsInput) (*answer[client.SessionRanking], error) {
	f, p := a.filter(&FilterParams{Cluster: in.Cluster, Node: in.Node})
	if p != nil {
		return nil, p
	}
	window, err := time.ParseDuration(in.Window)
	if err != nil || window != 0 && (window < minRankingWindow || window > client.MaxRankingWindow) {
		return nil, unprocessable("query.window", "must be a duration from 100ms to 20s, or 0s for totals")
	}
	gateway := fsm.GatewayID(in.Gateway)
	if _, known := a.tables.Topology().Gateway(gateway); gateway != "" && !known {
		return nil, unprocessable("query.gateway", "no such gateway")
	}
	if a.opts.Activity == nil {
		return nil, ErrUnreachable
	}
	q := RankingQuery{Cluster: f.Cluster, Node: f.Node, Gateway: gateway, By: in.By, Window: window, Limit: in.Limit}
	q.Count = in.Count
	return list(a.tables.Index(), a.opts.Activity.RankSessions(ctx, q)), nil
}

type findPresenceInput struct {
	// A key may contain any separator, so the list is JSON.
	Keys string `query:"keys" required:"true" doc:"JSON array of 1 to 200 device keys"`
}

func (a *API) findPresence(ctx context.Context, in *findPresenceInput) (*answer[client.PresenceList], error) {
	var keys []fsm.DeviceKey
	if json.Unmarshal([]byte(in.Keys), &keys) != nil || len(keys) == 0 || len(keys) > client.MaxPresenceKeys {
		return nil, unprocessable("query.keys", fmt.Sprintf("must be a JSON array of 1 to %d keys", client.MaxPresenceKeys))
	}
	for i, key := range keys {
		if !key.Valid() {
			return nil, unprocessable(fmt.Sprintf("query.keys[%d]", i), "must be 1 to 256 bytes of UTF-8")
		}
	}
	if a.opts.Activity == nil {
		return nil, ErrUnreachable
	}
	return list(a.tables.Index(), a.opts.Activity.FindPresence(ctx, keys)), nil
}
