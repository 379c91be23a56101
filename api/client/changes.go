package client

import (
	"context"
	"net/url"
	"time"
)

// Change is one entry of the history of changes: what an operator changed in the tables of all gateways.
type Change struct {
	ID        uint64    `json:"id" doc:"Raft index of the change. An import gets a new one with each part, until it ends"`
	Time      time.Time `json:"time" doc:"When the request came, by the clock of the gateway that got it"`
	By        string    `json:"by,omitempty" doc:"Name of the token; missing if the gateway has no tokens"`
	From      string    `json:"from,omitempty" doc:"Address of the client"`
	RequestID string    `json:"request_id,omitempty" doc:"The request's X-Request-Id, which is also in the audit log"`
	Operation string    `json:"operation" doc:"What was done, such as assign device"`
	Device    string    `json:"device,omitempty" doc:"Device key"`
	Cluster   string    `json:"cluster,omitempty" doc:"Name of the cluster"`
	Node      string    `json:"node,omitempty" doc:"Name of the node"`
	Gateway   string    `json:"gateway,omitempty" doc:"Id of the gateway"`
	Name      string    `json:"name,omitempty" doc:"Name of anything else, such as a routing rule"`

	Values     []ChangedValue  `json:"values" nullable:"false" doc:"What is different now"`
	MoreValues int             `json:"more_values,omitempty" doc:"Values that are left out because there are too many"`
	Devices    *ChangedDevices `json:"devices,omitempty" doc:"If the change is about many devices"`
	Possibly   bool            `json:"possibly,omitempty" doc:"The device that was asked for is only within the range of these keys"`
}

// ChangedValue is a value before and after a change.
type ChangedValue struct {
	Name    string `json:"name" doc:"Name of the field in the API"`
	Old     string `json:"old,omitempty" doc:"As text; missing if it was not set"`
	New     string `json:"new,omitempty" doc:"As text; missing if it is not set any more"`
	Omitted string `json:"omitted,omitempty" enum:"secret,various" doc:"Why there is neither old nor new: the value is secret, or differs from device to device"`
}

// ChangedDevices counts the devices of one change.
type ChangedDevices struct {
	New     int    `json:"new" doc:"Devices that had no record"`
	Moved   int    `json:"moved" doc:"Devices that belong to another cluster now"`
	Changed int    `json:"changed" doc:"Devices with another change, such as a pin or a block"`
	Removed int    `json:"removed" doc:"Records that were deleted"`
	First   string `json:"first" doc:"The lowest device key among them, byte by byte"`
	Last    string `json:"last" doc:"The highest"`
}

// ChangePage is a page of the history, the newest change first.
type ChangePage struct {
	Items      []Change `json:"items" nullable:"false"`
	NextCursor string   `json:"next_cursor,omitempty" doc:"Missing on the last page"`
	Incomplete string   `json:"incomplete,omitempty" doc:"With device: which moves of the device the list may lack, and why"`
}

// ChangeQuery chooses changes. Zero fields match all.
type ChangeQuery struct {
	Since   time.Duration // only changes in this time before now
	By      string        // name of the token
	Device  string        // also its moves, and changes of many devices that may include it
	Cluster string
	Limit   int    // changes per page; 0 for the gateway's default
	Cursor  string // NextCursor of the page before
}

func (q *ChangeQuery) values() url.Values {
	return filters(map[string]string{"by": q.By, "device": q.Device, "cluster": q.Cluster, "cursor": q.Cursor}, q.Since, q.Limit)
}

// ChangePage returns one page of the history of changes.
func (c *Client) ChangePage(ctx context.Context, q ChangeQuery) (ChangePage, error) {
	return read[ChangePage](ctx, c, "/v1/changes", nil, q.values())
}
