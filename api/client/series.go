package client

import (
	"context"
	"strconv"
	"strings"
	"time"
)

// SeriesList is the recent history of key figures. All series have a value for each step.
type SeriesList struct {
	Start       time.Time `json:"start" doc:"Beginning of the first step"`
	StepSeconds int       `json:"step_seconds" doc:"Time between two values"`
	Items       []Series  `json:"items" nullable:"false"`
	Coverage
}

// Series is one figure over time.
type Series struct {
	Name        string     `json:"name" doc:"sessions, connects, connack_time, messages, bytes, cpu, memory or lag"`
	Label       string     `json:"label,omitzero" doc:"Which part: of sessions the cluster, empty for all clusters that have no series of their own; of connects the result; of connack_time median or p99; of messages and bytes from_device or to_device"`
	Unit        string     `json:"unit" enum:"sessions,connects,seconds,messages,bytes,cores,entries" doc:"Unit of the values"`
	Total       bool       `json:"total" doc:"The values are totals of each step, such as connects. Otherwise they are its state, such as sessions"`
	Gateway     string     `json:"gateway,omitzero" doc:"Id of the gateway, with by=gateway"`
	GatewayName string     `json:"gateway_name,omitzero" doc:"Name of the gateway"`
	Values      []*float64 `json:"values" nullable:"false" doc:"One value for each step, null if there is none"`
}

// SeriesQuery chooses series. Zero fields mean the last hour of all series of all gateways together.
type SeriesQuery struct {
	Since     time.Duration // up to 24 hours before now
	Step      time.Duration // 10 seconds, for up to an hour, or one minute
	Names     []string      // of Series
	ByGateway bool
	Clusters  int // how many of the largest clusters get a series of sessions, at most 50
}

// Series returns the recent history of key figures of all gateways.
func (c *Client) Series(ctx context.Context, q SeriesQuery) (SeriesList, error) {
	v := filters(map[string]string{"series": strings.Join(q.Names, ",")}, q.Since, 0)
	if q.Step > 0 {
		v.Set("step", q.Step.String())
	}
	if q.Clusters > 0 {
		v.Set("clusters", strconv.Itoa(q.Clusters))
	}
	if q.ByGateway {
		v.Set("by", "gateway")
	}
	return get[SeriesList](ctx, c, "/v1/series", nil, v)
}
