package api

import (
	"context"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
)

// Series asks all gateways for the recent history of their key figures.
type Series interface {
	// ListSeries returns within seconds, whatever the gateways do. The error is an *fsm.Error if the answer would be too large.
	ListSeries(ctx context.Context, q client.SeriesQuery) (client.SeriesList, error)
}

// What gateways remember.
const (
	shortStep, longStep = 10 * time.Second, time.Minute
	shortPast, longPast = time.Hour, 24 * time.Hour
)

func (a *API) registerSeries() {
	listOp := get("list-series", "/v1/series",
		"Show the recent history of connections, connects, CONNACK times, traffic, CPU, memory and replication lag of all gateways")
	listOp.Description = "`sessions` counts the connections at the end of a step; the clusters with the highest peaks have" +
		" a series each. `connack_time` is the seconds from accept to a successful CONNACK. `messages` " +
		"counts PUBLISH packets, and `bytes` covers all packets. `cpu` is in cores, `memory` in bytes " +
		"without mapped files, and `lag` in log entries.\n\n" +
		"The values of the gateways are summed, but `lag` is their maximum and `connack_time` covers all " +
		"connects. Gateways that do not answer within 2 s are named in `missing`. The history takes about" +
		" 0.5 MB of memory on each gateway, or 10 MB with 1,024 clusters."
	register(a, RoleRead, listOp, a.listSeries)
}

type listSeriesInput struct {
	Since string   `query:"since" doc:"Time before now, at most 24h" default:"1h"`
	Step  string   `query:"step" enum:"10s,1m,1m0s" doc:"Length of a step: 10s for up to an hour, or 1m. Without it the shortest possible"`
	By    string   `query:"by" enum:"gateway" doc:"Show each gateway by itself instead of all together"`
	Names []string `query:"series" enum:"sessions,connects,connack_time,messages,bytes,cpu,memory,lag" doc:"Names of the series, separated by commas; all without it"`

	Clusters int `query:"clusters" minimum:"1" maximum:"50" doc:"How many of the largest clusters get a series of sessions; 50 without it"`
}

func (a *API) listSeries(ctx context.Context, in *listSeriesInput) (*answer[client.SeriesList], error) {
	q := client.SeriesQuery{Names: in.Names, ByGateway: in.By == "gateway", Clusters: in.Clusters}
	var err error
	if q.Since, err = time.ParseDuration(in.Since); err != nil || q.Since < shortStep || q.Since > longPast {
		return nil, unprocessable("query.since", "must be a duration from 10s to 24h, such as 30m")
	}
	q.Step, _ = time.ParseDuration(in.Step) // one of the words above, or empty
	switch {
	case q.Step == 0 && q.Since <= shortPast:
		q.Step = shortStep
	case q.Step == 0:
		q.Step = longStep
	case q.Step == shortStep && q.Since > shortPast:
		return nil, unprocessable("query.step", "must be 1m for more than an hour")
	}
	if a.opts.Series == nil {
		return list(a.tables.Index(), client.SeriesList{StepSeconds: int(q.Step / time.Second), Start: a.now().Add(-q.Since).Truncate(q.Step).UTC(), Items: []client.Series{}}), nil
	}
	index := a.tables.Index()
	found, err := a.opts.Series.ListSeries(ctx, q)
	if err != nil {
		return nil, err
	}
	return list(index, found), nil
}
