package client

import (
	"context"
	"net/url"
	"time"
)

// Connection is what happened to a device at one gateway, once or several times: it was refused, it connected, or its session ended.
type Connection struct {
	Event       string              `json:"event" enum:"refused,connected,ended" doc:"What happened to the device"`
	Reason      string              `json:"reason" doc:"One of a fixed set; docs/reference/refusals.md explains those of refused devices"`
	Detail      string              `json:"detail,omitempty" doc:"With the reason moved: reassigned, blocked, node_drained, node_lost, rebalanced, return_home, return_from_standby or session_elsewhere"`
	Cause       string              `json:"cause" doc:"The reason in words"`
	Count       uint32              `json:"count" doc:"How many times it happened"`
	First       time.Time           `json:"first" doc:"The first time, by the gateway's clock"`
	Last        time.Time           `json:"last" doc:"The last time; the other fields are about this one"`
	Key         string              `json:"key" doc:"Device key; empty if the device has none, or was refused before it was known"`
	ClientID    string              `json:"client_id" doc:"The first 256 bytes; what is not UTF-8 is replaced"`
	Username    string              `json:"username" doc:"The same"`
	Remote      string              `json:"remote" doc:"Address of the device"`
	Listener    string              `json:"listener" doc:"Name of the listener"`
	Protocol    string              `json:"protocol,omitempty" doc:"Version of MQTT"`
	Cluster     string              `json:"cluster,omitempty" doc:"Name of the cluster"`
	Node        string              `json:"node,omitempty" doc:"The node that accepted the device"`
	Attempts    []ConnectionAttempt `json:"attempts,omitempty" doc:"Nodes that did not accept the device, in order"`
	Gateway     string              `json:"gateway" doc:"Id of the gateway"`
	GatewayName string              `json:"gateway_name,omitempty" doc:"Name of the gateway"`
}

// ConnectionAttempt is an attempt at a broker node that did not accept the device.
type ConnectionAttempt struct {
	Node   string `json:"node" doc:"Name of the node"`
	Reason string `json:"reason" doc:"As in turnout_upstream_attempts_total"`
	Cause  string `json:"cause" doc:"The reason in words"`
}

// ConnectionList is what the gateways remember, the newest first.
type ConnectionList struct {
	Items      []Connection `json:"items" nullable:"false"`
	More       bool         `json:"more" doc:"There are more than were asked for"`
	NextCursor string       `json:"next_cursor,omitempty" doc:"With all=true: missing on the last page"`
	Coverage
}

// ConnectionCounts counts what the gateways remember.
type ConnectionCounts struct {
	By     string            `json:"by" doc:"What the entries are grouped by"`
	Groups []ConnectionGroup `json:"groups" nullable:"false" doc:"The highest counts first, at most 1000 without all=true"`
	More   bool              `json:"more,omitempty" doc:"There are more groups"`

	Approximate bool `json:"approximate,omitempty" doc:"A gateway of an older release answered: counts may be too high"`
	Coverage
}

// ConnectionGroup counts what has one value in common.
type ConnectionGroup struct {
	Value   string    `json:"value" doc:"The value that the entries share"`
	Count   uint64    `json:"count" doc:"How often it happened"`
	Devices int       `json:"devices" doc:"Each counts once, however many gateways it tried"`
	Last    time.Time `json:"last" doc:"When it last happened"`
}

// ConnectionQuery chooses what the gateways remember. Zero fields match all.
type ConnectionQuery struct {
	Device   string // device key or client identifier
	Event    string
	Reason   string
	ClientID string
	Username string
	Source   string // address or network
	Cluster  string
	Since    time.Duration // only what happened in this time before now
	Limit    int           // 0 for the gateway's default
	All      bool          // list everything, unsorted and page by page; count all groups
	Cursor   string        // with All: NextCursor of the previous page
}

func (q *ConnectionQuery) values() url.Values {
	v := filters(map[string]string{
		"cursor": q.Cursor,
		"device": q.Device, "event": q.Event, "reason": q.Reason, "client_id": q.ClientID, "username": q.Username, "source": q.Source, "cluster": q.Cluster,
	}, q.Since, q.Limit)
	if q.All {
		v.Set("all", "true")
	}
	return v
}

// Connections returns what the gateways remember of devices that connected, were refused or left.
func (c *Client) Connections(ctx context.Context, q ConnectionQuery) (ConnectionList, error) {
	return get[ConnectionList](ctx, c, "/v1/connections", nil, q.values())
}

// CountConnections counts the same by reason, client_id, username, source, cluster or listener.
func (c *Client) CountConnections(ctx context.Context, by string, q ConnectionQuery) (ConnectionCounts, error) {
	v := q.values()
	v.Set("by", by)
	return get[ConnectionCounts](ctx, c, "/v1/connections:count", nil, v)
}
