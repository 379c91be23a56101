package client

import (
	"context"
	"net/http"
	"time"
)

// Session is one live session of a device, on whichever gateway.
type Session struct {
	ID          string    `json:"id" doc:"Names the connection until it ends; opaque"`
	Key         string    `json:"key" doc:"Device key, empty when the device has none"`
	ClientID    string    `json:"client_id" doc:"As in CONNECT; what is not UTF-8 is replaced"`
	Cluster     string    `json:"cluster" doc:"Name of the broker cluster, empty when it is gone"`
	Node        *NodeRef  `json:"node,omitempty"`
	Gateway     string    `json:"gateway" doc:"Id of the gateway"`
	GatewayName string    `json:"gateway_name,omitempty" doc:"Name of the gateway"`
	Listener    string    `json:"listener" doc:"Name of the listener that the device came through"`
	Remote      string    `json:"remote" doc:"Address of the device"`
	Since       time.Time `json:"since" doc:"When the device connected, by the gateway's clock"`
	Protocol    string    `json:"protocol" doc:"Version of MQTT: 3.1, 3.1.1 or 5.0"`
	FromDevice  uint64    `json:"from_device" doc:"Bytes from the device since then"`
	ToDevice    uint64    `json:"to_device" doc:"Bytes to the device since then"`

	Username      string          `json:"username,omitempty" doc:"The first 256 bytes. Without details it may be missing although the device sent one"`
	Details       *SessionDetails `json:"details,omitempty" doc:"Missing if an older release serves the connection, or did so earlier"`
	Subscriptions *Subscriptions  `json:"subscriptions,omitempty" doc:"Only in answers about one device, for the first 16 connections"`
}

// SessionDetails are the keep alive and the message counts of a session.
type SessionDetails struct {
	KeepAlive          uint16 `json:"keep_alive" doc:"Seconds, 0 for none; the broker's value if it has set one"`
	MessagesFromDevice uint64 `json:"messages_from_device" doc:"PUBLISH packets since the device connected"`
	MessagesToDevice   uint64 `json:"messages_to_device" doc:"PUBLISH packets to the device since it connected"`
}

// Subscriptions are those that gateways have noted. They note only those of persistent sessions with a record.
type Subscriptions struct {
	Items    []Subscription `json:"items" nullable:"false"`
	Complete bool           `json:"complete" doc:"false: the session may have others"`
}

// Subscription is a topic filter that a broker has granted.
type Subscription struct {
	Filter string `json:"filter" doc:"Topic filter"`
	QoS    uint8  `json:"qos" doc:"Maximum QoS"`
}

// Coverage tells whether an answer is about all gateways.
type Coverage struct {
	Partial bool     `json:"partial" doc:"A gateway could not be asked or did not answer in time; what it knows is not part of the answer"`
	Missing []string `json:"missing,omitempty" doc:"Ids of those gateways"`
}

// SessionPage is one page of sessions, by gateway. NextCursor is empty on the last page; a page may be short, or empty, and still have a
// next. Coverage is of this page.
type SessionPage struct {
	Items      []Session `json:"items" nullable:"false"`
	NextCursor string    `json:"next_cursor,omitempty" doc:"For /v1/sessions with the same filters"`
	Coverage
}

// SessionCounts is how many devices are connected. Gateways that did not answer are in Missing and not in the numbers.
type SessionCounts struct {
	Sessions int               `json:"sessions" doc:"Sum of all gateways that answered"`
	Gateways []GatewaySessions `json:"gateways" nullable:"false"`
	Nodes    []NodeSessions    `json:"nodes" nullable:"false" doc:"Nodes without connections are missing"`
	Coverage
}

// GatewaySessions is how many devices are connected through a gateway.
type GatewaySessions struct {
	ID       string `json:"id" doc:"Id of the gateway"`
	Sessions int    `json:"sessions" doc:"Number of connections"`
}

// NodeSessions is how many devices are connected to a node through all gateways.
type NodeSessions struct {
	Cluster  string `json:"cluster" doc:"Name of the cluster"`
	Node     string `json:"node" doc:"Empty for nodes that are no longer in the cluster"`
	Sessions int    `json:"sessions" doc:"Number of connections"`
}

// SessionQuery chooses sessions. The zero value chooses all.
type SessionQuery struct {
	Cluster string
	Node    string // needs Cluster
	Gateway string // id
	Device  string // device key
	Limit   int    // of one page, 0 for the gateway's default
	Cursor  string // of the page to begin with
}

// ClosedSessions is the answer to closing sessions.
type ClosedSessions struct {
	Closed int  `json:"closed" doc:"Connections that were ended, or are about to be when the gateways' budget allows"`
	More   bool `json:"more,omitempty" doc:"There were more than are ended at once, 1000 on each gateway: repeat"`
	Coverage
}

// DuplicatesRequest asks for duplicates.
type DuplicatesRequest struct {
	DryRun   *bool  `json:"dry_run,omitempty" doc:"false ends the older connections; otherwise they are only named"`
	Mode     string `json:"mode,omitempty" doc:"close (the default: the broker publishes the will) or disconnect (it does not)"`
	Limit    int    `json:"limit,omitempty" doc:"Most pairs to find, 1 to 1000; left out: 100"`
	AllPairs bool   `json:"all_pairs,omitempty" doc:"true: ignore limit, and find as many pairs as one search can"`
}

// Duplicate is a pair of sessions with one client identifier and one device key at two broker nodes.
type Duplicate struct {
	Newer  Session `json:"newer"`
	Older  Session `json:"older"`
	Closed bool    `json:"closed" doc:"The older one was ended, or is about to be when the gateways' budget allows"`
}

// Duplicates is the answer to a search for duplicates.
type Duplicates struct {
	Pairs  []Duplicate `json:"pairs" nullable:"false"`
	DryRun bool        `json:"dry_run" doc:"The request was only a dry run"`
	Closed int         `json:"closed" doc:"Older connections that were ended, or are about to be"`
	More   bool        `json:"more" doc:"There may be more pairs than were asked for: repeat"`
	Coverage
}

// DrainResult is the answer to the drain of a gateway.
type DrainResult struct {
	Gateway string `json:"gateway" doc:"Id of the gateway"`
	State   string `json:"state" doc:"draining: it is not ready, closes its connections at its pace, and then its process ends"`
	Warning string `json:"warning,omitempty" doc:"Set if the drain costs the quorum"`
}

// SessionCounts counts the sessions of all gateways. It takes about a second if a gateway does not answer.
func (c *Client) SessionCounts(ctx context.Context) (SessionCounts, error) {
	return get[SessionCounts](ctx, c, "/v1/sessions:count", nil, nil)
}

// SessionPage returns one page of the sessions of all gateways.
func (c *Client) SessionPage(ctx context.Context, q SessionQuery) (SessionPage, error) {
	v := filters(map[string]string{"cluster": q.Cluster, "node": q.Node, "gateway": q.Gateway, "device": q.Device, "cursor": q.Cursor}, 0, q.Limit)
	return get[SessionPage](ctx, c, "/v1/sessions", nil, v)
}

// DeviceSessions finds the live sessions of a device. There may be none, and several where devices share a key.
func (c *Client) DeviceSessions(ctx context.Context, key string) (SessionPage, error) {
	return get[SessionPage](ctx, c, "/v1/devices", []string{key, "session"}, nil)
}

// CloseDeviceSessions ends all sessions of a device; mode is close, disconnect, or empty for close.
func (c *Client) CloseDeviceSessions(ctx context.Context, key, mode string) (ClosedSessions, error) {
	return c.closeSessions(ctx, "/v1/devices", []string{key, "session"}, mode)
}

// DeleteStoredSession deletes the session that an EMQX cluster keeps for a device which has moved to another cluster.
func (c *Client) DeleteStoredSession(ctx context.Context, key, cluster string) (StoredSession, error) {
	return call[StoredSession](ctx, c, request{method: http.MethodDelete, path: "/v1/devices", segments: []string{key, "stored-sessions", cluster}}, 0)
}

// CloseSession ends one session; mode as for CloseDeviceSessions.
func (c *Client) CloseSession(ctx context.Context, id, mode string) (ClosedSessions, error) {
	return c.closeSessions(ctx, "/v1/sessions", []string{id}, mode)
}

func (c *Client) closeSessions(ctx context.Context, path string, segments []string, mode string) (ClosedSessions, error) {
	v := filters(map[string]string{"mode": mode}, 0, 0)
	return call[ClosedSessions](ctx, c, request{method: http.MethodDelete, path: path, segments: segments, query: v}, 0)
}

// duplicatesWait is added to the client's timeout: the gateway looks at every session of the fleet.
const duplicatesWait = 30 * time.Second

// Duplicates finds devices that are connected to two broker nodes, and ends the older sessions when asked to.
func (c *Client) Duplicates(ctx context.Context, d DuplicatesRequest) (Duplicates, error) {
	return call[Duplicates](ctx, c, request{method: http.MethodPost, path: "/v1/sessions:close-duplicates", body: d}, duplicatesWait)
}

// DrainGateway has a gateway close its sessions at its pace and end its process. It returns when that has begun.
func (c *Client) DrainGateway(ctx context.Context, id string) (DrainResult, error) {
	return call[DrainResult](ctx, c, request{method: http.MethodPost, path: "/v1/gateways", segments: []string{id, "drain"}}, 0)
}
