package client

import (
	"context"
	"time"
)

// The states of a PastProblem.
const (
	ProblemActive  = "active"
	ProblemEnded   = "ended"
	ProblemUnknown = "unknown"
)

// AlarmHistory is what was wrong between From and To.
type AlarmHistory struct {
	From         time.Time          `json:"from" doc:"Start of the period"`
	To           time.Time          `json:"to" doc:"End of the period"`
	Items        []AlarmHistoryItem `json:"items" nullable:"false" doc:"The latest start first"`
	More         bool               `json:"more,omitempty" doc:"The limit has cut off older items"`
	Gaps         []Period           `json:"gaps,omitempty" doc:"Times of which no gateway has a record"`
	DroppedUntil time.Time          `json:"dropped_until,omitzero" doc:"Problems up to this time may be missing for lack of room"`
	Unsaved      []string           `json:"unsaved,omitempty" doc:"Names of the gateways that cannot write their history to disk"`
	Coverage
}

// Period is a range of time.
type Period struct {
	From time.Time `json:"from" doc:"Start of the period"`
	To   time.Time `json:"to" doc:"End of the period"`
}

// AlarmHistoryItem is a problem with the problems that it caused.
type AlarmHistoryItem struct {
	PastProblem
	Consequences []PastProblem `json:"consequences,omitempty"`
}

// PastProblem is an alarm, or a state of a broker node or gateway, from its start to its end.
type PastProblem struct {
	Kind         string    `json:"kind" doc:"alarm, gateway, discovery, node or drain"`
	Alarm        string    `json:"alarm,omitempty" doc:"Name of the alarm"`
	Cluster      string    `json:"cluster,omitempty" doc:"Name of the cluster"`
	Node         string    `json:"node,omitempty" doc:"Name of the node"`
	Gateway      string    `json:"gateway,omitempty" doc:"Name of the gateway that was lost, or whose own alarm it was"`
	Cause        string    `json:"cause" doc:"The last one, if it changed"`
	State        string    `json:"state" enum:"active,ended,unknown" doc:"unknown: no gateway can say what happened after last_seen"`
	Start        time.Time `json:"start" doc:"When it began"`
	LastSeen     time.Time `json:"last_seen" doc:"When a gateway last saw the problem"`
	End          time.Time `json:"end,omitzero" doc:"When a gateway found that it was over"`
	EndUnwatched bool      `json:"end_unwatched,omitempty" doc:"It ended at some time between last_seen and end"`
	Times        int       `json:"times" doc:"More than 1 if it came and went"`
	SeenBy       []string  `json:"seen_by" nullable:"false" doc:"Names of the gateways that recorded it"`
}

// AlarmHistoryQuery selects problems. The zero value asks for the last 24 hours.
type AlarmHistoryQuery struct {
	Since   time.Duration // only problems in this time before now
	At      string        // or those within a minute of this time: RFC 3339, or a duration before now
	Cluster string
	Limit   int // 0: all
}

// AlarmHistory asks all gateways what was wrong.
func (c *Client) AlarmHistory(ctx context.Context, q AlarmHistoryQuery) (AlarmHistory, error) {
	query := filters(map[string]string{"at": q.At, "cluster": q.Cluster}, q.Since, q.Limit)
	return get[AlarmHistory](ctx, c, "/v1/alarms/history", nil, query)
}
