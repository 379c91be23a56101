package api

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// AlarmHistory knows what was wrong in the past.
type AlarmHistory interface {
	// ListPastProblems returns within seconds, whatever the gateways do.
	ListPastProblems(ctx context.Context, from, to time.Time) client.AlarmHistory
}

type alarmHistoryInput struct {
	Since   string `query:"since" doc:"Only problems in this time before now. Default: 24h"`
	At      string `query:"at" doc:"Only problems within a minute of this time: RFC 3339, or a duration before now such as 10m"`
	Cluster string `query:"cluster" doc:"Only problems of this cluster"`
	Limit   int    `query:"limit" minimum:"0" doc:"Default: all that the gateways keep"`
}

func (a *API) registerAlarmHistory() {
	register(a, RoleRead, get("list-alarm-history", "/v1/alarms/history", "Ask all gateways what was wrong, when and why"),
		a.listAlarmHistory)
}

func (a *API) listAlarmHistory(ctx context.Context, in *alarmHistoryInput) (*answer[client.AlarmHistory], error) {
	from, to, p := in.parsePeriod(a.now())
	if p != nil {
		return nil, p
	}
	if a.opts.AlarmHistory == nil {
		return nil, ErrUnreachable
	}
	h := a.opts.AlarmHistory.ListPastProblems(ctx, from, to)
	if in.Cluster != "" {
		h.Items = slices.DeleteFunc(h.Items, func(x client.AlarmHistoryItem) bool { return x.Cluster != in.Cluster })
		if len(h.Items) == 0 && a.tables.Topology().Cluster(fsm.ClusterName(in.Cluster)) == nil { // a removed one may have problems
			return nil, unprocessable("query.cluster", "no such cluster")
		}
	}
	if in.Limit > 0 && len(h.Items) > in.Limit {
		h.Items, h.More = h.Items[:in.Limit], true
	}
	return list(a.tables.Index(), h), nil
}

func (in *alarmHistoryInput) parsePeriod(now time.Time) (from, to time.Time, _ *problem) {
	if in.At == "" {
		since, p := parseSince(in.Since)
		return now.Add(-cmp.Or(since, 24*time.Hour)), now, p
	}
	at, err := time.Parse(time.RFC3339, in.At)
	if ago, notDuration := time.ParseDuration(in.At); notDuration == nil {
		at, err = now.Add(-ago), nil
	}
	switch {
	case in.Since != "":
		return from, to, unprocessable("query.at", "cannot be combined with since")
	case err != nil || at.After(now) || at.Unix() < 0:
		return from, to, unprocessable("query.at", "must be a past time such as 2026-03-01T02:30:00Z, or a duration such as 10m")
	}
	return at.Add(-time.Minute), at.Add(min(time.Minute, now.Sub(at))), nil
}
