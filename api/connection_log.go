package api

import (
	"context"
	"net/netip"
	"strconv"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
)

// ConnectionLog asks all gateways what happened to devices. Its methods return within seconds, whatever the gateways do.
type ConnectionLog interface {
	ListConnections(ctx context.Context, q ConnectionQuery) client.ConnectionList
	// CountConnections groups by a field: reason, client_id, username, source, cluster or listener.
	CountConnections(ctx context.Context, q ConnectionQuery, by string) client.ConnectionCounts
}

// ConnectionQuery chooses what the gateways remember. Zero fields match all.
type ConnectionQuery struct {
	Device, Event, Reason, ClientID, Username, Cluster string

	Source netip.Prefix
	Since  time.Duration // before now
	Limit  int           // at least 1
	All    bool          // list page by page instead of the newest; count all groups
	From   uint64        // with All: where the page begins
}

func (a *API) registerConnections() {
	listOp := get("list-connections", "/v1/connections",
		"List which devices were refused, connected or left, and why, as all gateways remember it")
	listOp.Description = "The newest entry comes first. With `since`, the counts of repeated connects and ends are " +
		"interpolated between the first and the last. Gateways that do not answer within 2 s are named in" +
		" `missing`."
	register(a, RoleRead, listOp, a.listConnections)
	register(a, RoleRead, get("count-connections", "/v1/connections:count", "Count the same by one field, for example by reason"), a.countConnections)
}

// ConnectionParams choose what the gateways remember.
type ConnectionParams struct {
	Device   string `query:"device" doc:"Device key or client identifier"`
	Event    string `query:"event" enum:"refused,connected,ended" doc:"Only entries of this kind"`
	Reason   string `query:"reason" doc:"Only with this reason"`
	ClientID string `query:"client_id" doc:"Only with this client identifier"`
	Username string `query:"username" doc:"Only with this user name"`
	Source   string `query:"source" doc:"Address such as 192.0.2.7, or network such as 192.0.2.0/24"`
	Cluster  string `query:"cluster" doc:"Name of the broker cluster"`
	Since    string `query:"since" doc:"Only what happened in this time before now, for example 12h"`
}

func (p *ConnectionParams) query(limit int) (ConnectionQuery, *problem) {
	q := ConnectionQuery{Device: p.Device, Event: p.Event, Reason: p.Reason, ClientID: p.ClientID, Username: p.Username, Cluster: p.Cluster, Limit: limit}
	if p.Source != "" {
		var err error
		if q.Source, err = netip.ParsePrefix(p.Source); err != nil {
			a, err := netip.ParseAddr(p.Source)
			if err != nil {
				return q, unprocessable("query.source", "must be an address such as 192.0.2.7 or a network such as 192.0.2.0/24")
			}
			q.Source = netip.PrefixFrom(a.Unmap().WithZone(""), a.Unmap().BitLen())
		}
	}
	var wrong *problem
	q.Since, wrong = parseSince(p.Since)
	return q, wrong
}

// parseSince reads how far back a list goes, 0 for an empty text.
func parseSince(text string) (time.Duration, *problem) {
	if text == "" {
		return 0, nil
	}
	d, err := time.ParseDuration(text)
	if err != nil || d <= 0 {
		return 0, unprocessable("query.since", "must be a duration such as 30m or 12h")
	}
	return d, nil
}

type listConnectionsInput struct {
	ConnectionParams
	Limit int `query:"limit" minimum:"1" maximum:"1000" default:"100" doc:"Most items"`

	All    bool   `query:"all" doc:"true: everything, unsorted, in pages of about limit items per gateway"`
	Cursor string `query:"cursor" doc:"With all: next_cursor of the previous page"`
}

func (a *API) listConnections(ctx context.Context, in *listConnectionsInput) (*answer[client.ConnectionList], error) {
	q, p := in.query(in.Limit)
	if p != nil {
		return nil, p
	}
	if q.All = in.All; in.Cursor != "" {
		var err error
		if q.From, err = strconv.ParseUint(in.Cursor, 10, 64); err != nil || !in.All {
			return nil, unprocessable("query.cursor", "must be the next_cursor of a page, and needs all=true")
		}
	}
	index := a.tables.Index()
	if a.opts.Connections == nil {
		return list(index, client.ConnectionList{Items: []client.Connection{}}), nil
	}
	return list(index, a.opts.Connections.ListConnections(ctx, q)), nil
}

// maxGroups is the most groups of one answer.
const maxGroups = 1000

type countConnectionsInput struct {
	ConnectionParams
	By  string `query:"by" enum:"reason,client_id,username,source,cluster,listener" default:"reason" doc:"What to group by"`
	All bool   `query:"all" doc:"true: all groups instead of the largest 1000"`
}

func (a *API) countConnections(ctx context.Context, in *countConnectionsInput) (*answer[client.ConnectionCounts], error) {
	q, p := in.query(maxGroups)
	if p != nil {
		return nil, p
	}
	index := a.tables.Index()
	if a.opts.Connections == nil {
		return list(index, client.ConnectionCounts{By: in.By, Groups: []client.ConnectionGroup{}}), nil
	}
	q.All = in.All
	return list(index, a.opts.Connections.CountConnections(ctx, q, in.By)), nil
}
