package client

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"time"
)

// MaxRankingWindow is the longest time for which gateways measure traffic. It fits into one call between them.
const MaxRankingWindow = 20 * time.Second

// RankingQuery asks for the busiest sessions. The zero value ranks all sessions by their bytes since they connected.
type RankingQuery struct {
	Cluster string
	Node    string        // needs Cluster
	Gateway string        // id
	By      string        // from_device, to_device or both; empty means both
	Window  time.Duration // measure bytes per second for this long
	Limit   int           // 0 for the gateway's default
	Count   string        // bytes, messages or connects; empty means bytes
}

// SessionRanking lists the busiest sessions of the gateways that answered.
type SessionRanking struct {
	Items         []RankedSession `json:"items" nullable:"false" doc:"The busiest first, without idle connections"`
	WindowSeconds float64         `json:"window_seconds" doc:"Above 0, traffic is per second. With 0, it is the total since the connection began"`
	Sessions      int             `json:"sessions" doc:"Number of connections that match the filters"`
	Traffic       float64         `json:"traffic" doc:"Sum for all those connections, in the chosen direction"`
	Outdated      []string        `json:"outdated,omitempty" doc:"Ids of the missing gateways whose release cannot rank connections"`
	Coverage
}

// RankedSession is a session with its traffic. SessionRanking.WindowSeconds gives the unit.
type RankedSession struct {
	Session
	Traffic           float64 `json:"traffic" doc:"In the chosen direction; decides the rank"`
	TrafficFromDevice float64 `json:"traffic_from_device" doc:"Traffic that the device sent"`
	TrafficToDevice   float64 `json:"traffic_to_device" doc:"Traffic that the device received"`
	Refused           float64 `json:"refused,omitempty" doc:"With count=connects: the part of traffic that was refused"`
}

// RankSessions returns the busiest sessions of all gateways. It takes at least q.Window.
func (c *Client) RankSessions(ctx context.Context, q RankingQuery) (SessionRanking, error) {
	v := filters(map[string]string{"cluster": q.Cluster, "node": q.Node, "gateway": q.Gateway, "by": q.By}, 0, q.Limit)
	if q.Count != "" && q.Count != "bytes" { // older releases refuse the parameter
		v.Set("count", q.Count)
	}
	v.Set("window", q.Window.String())
	return call[SessionRanking](ctx, c, request{method: http.MethodGet, path: "/v1/sessions:top", query: v}, q.Window)
}

// The states of DevicePresence.
const (
	PresenceConnected = "connected"
	PresenceOffline   = "offline"
	PresenceUnknown   = "unknown"
)

// MaxPresenceKeys is how many devices one request for presence may name.
const MaxPresenceKeys = 200

// PresenceList says for several devices whether they are connected.
type PresenceList struct {
	Items []DevicePresence `json:"items" nullable:"false" doc:"In the order of the keys"`
}

// DevicePresence says whether a device is connected, and where its newest session is.
type DevicePresence struct {
	Key     string   `json:"key" doc:"Device key"`
	State   string   `json:"state" enum:"connected,offline,unknown" doc:"unknown: no connection was found, but a gateway did not answer"`
	Cluster string   `json:"cluster,omitempty" doc:"Name of the cluster"`
	Node    *NodeRef `json:"node,omitempty"`
}

// Presence says which of up to MaxPresenceKeys devices are connected. The keys travel in the URL, so ask for fewer
// if they are long.
func (c *Client) Presence(ctx context.Context, keys []string) ([]DevicePresence, error) {
	list, err := json.Marshal(keys)
	if err != nil {
		return nil, fmt.Errorf("encode keys: %w", err)
	}
	out, err := get[PresenceList](ctx, c, "/v1/devices:presence", nil, url.Values{"keys": {string(list)}})
	return out.Items, err
}
