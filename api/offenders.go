package api

import (
	"context"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// OffenderLister asks all gateways for the devices above their limits.
type OffenderLister interface {
	// ListOffenders returns within seconds, whatever the gateways do. cluster is 0 for all.
	ListOffenders(ctx context.Context, cluster fsm.ClusterID, limit int) client.OffenderList
}

type listOffendersInput struct {
	Cluster string `query:"cluster" doc:"Name of the broker cluster"`
	Limit   int    `query:"limit" minimum:"1" maximum:"1000" default:"20" doc:"Length of the list"`
}

func (a *API) listOffenders(ctx context.Context, in *listOffendersInput) (*answer[client.OffenderList], error) {
	f, p := a.filter(&FilterParams{Cluster: in.Cluster})
	if p != nil {
		return nil, p
	}
	if a.opts.Offenders == nil {
		return nil, ErrUnreachable
	}
	return list(a.tables.Index(), a.opts.Offenders.ListOffenders(ctx, f.Cluster, in.Limit)), nil
}
