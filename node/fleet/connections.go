package fleet

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

var connectionsCall = rpc.Method[connectionsRequest, connectionsReply]{Name: "connections"}

// connectionsRequest asks a gateway what it remembers of devices. With By it asks for counts.
type connectionsRequest struct {
	Device   []byte       `cbor:"1,keyasint,omitempty"`
	Event    string       `cbor:"2,keyasint,omitempty"`
	Reason   string       `cbor:"3,keyasint,omitempty"`
	ClientID []byte       `cbor:"4,keyasint,omitempty"`
	Username []byte       `cbor:"5,keyasint,omitempty"`
	Source   netip.Prefix `cbor:"6,keyasint"`
	Cluster  string       `cbor:"7,keyasint,omitempty"`
	Since    int64        `cbor:"8,keyasint,omitempty"` // milliseconds before now; clocks of gateways differ
	Limit    int          `cbor:"9,keyasint"`
	By       string       `cbor:"10,keyasint,omitempty"`
	// Scan asks for a page by connlog.Entry.Position, beginning at From. Older releases ignore both.
	Scan bool   `cbor:"11,keyasint,omitempty"`
	From uint64 `cbor:"12,keyasint,omitempty"`
}

type connectionsReply struct {
	Entries []connection `cbor:"1,keyasint,omitempty"`
	More    bool         `cbor:"2,keyasint,omitempty"`
	Groups  []group      `cbor:"3,keyasint,omitempty"`
	Next    uint64       `cbor:"4,keyasint,omitempty"` // From of the next page of a scan, 0 on the last one
	Chunks  [][]group    `cbor:"5,keyasint,omitempty"` // the groups of a scan, at most maxPage in each
}

// connection is a connlog.Entry as gateways send it to each other. What comes from devices is bytes because it need not be UTF-8.
type connection struct {
	Event    uint8          `cbor:"1,keyasint"`
	Count    uint32         `cbor:"2,keyasint"`
	First    int64          `cbor:"3,keyasint"` // Unix time in milliseconds
	Last     int64          `cbor:"4,keyasint"`
	Reason   string         `cbor:"5,keyasint,omitempty"`
	Text     []byte         `cbor:"6,keyasint,omitempty"`
	Key      []byte         `cbor:"7,keyasint,omitempty"`
	ClientID []byte         `cbor:"8,keyasint,omitempty"`
	Username []byte         `cbor:"9,keyasint,omitempty"`
	Source   netip.AddrPort `cbor:"10,keyasint"`
	Listener string         `cbor:"11,keyasint,omitempty"`
	Protocol string         `cbor:"12,keyasint,omitempty"`
	Cluster  string         `cbor:"13,keyasint,omitempty"`
	Node     string         `cbor:"14,keyasint,omitempty"`
	Tries    []try          `cbor:"15,keyasint,omitempty"`
	Begun    int64          `cbor:"16,keyasint,omitempty"`
	Detail   string         `cbor:"17,keyasint,omitempty"`
}

type try struct {
	Node   string `cbor:"1,keyasint"`
	Reason string `cbor:"2,keyasint"`
	Text   []byte `cbor:"3,keyasint,omitempty"`
}

type group struct {
	Value   []byte `cbor:"1,keyasint,omitempty"`
	Count   uint64 `cbor:"2,keyasint"`
	Devices int    `cbor:"3,keyasint"`
	Last    int64  `cbor:"4,keyasint"`
	Hashes  []byte `cbor:"5,keyasint,omitempty"` // of the devices; a scan has them instead of Devices
}

// fields are what entries can be grouped by.
var fields = map[string]func(*connlog.Entry) string{
	"reason":    func(e *connlog.Entry) string { return e.Reason },
	"client_id": func(e *connlog.Entry) string { return e.ClientID },
	"username":  func(e *connlog.Entry) string { return e.Username },
	"source":    func(e *connlog.Entry) string { return e.Source.Addr().Unmap().String() },
	"cluster":   func(e *connlog.Entry) string { return e.Cluster },
	"listener":  func(e *connlog.Entry) string { return e.Listener },
}

func (f *Fleet) answerConnections(_ context.Context, r connectionsRequest) (out connectionsReply, _ error) {
	log := f.entrance.Connections()
	if log == nil {
		return out, nil
	}
	filter := connlog.Filter{
		Device: string(r.Device), Reason: r.Reason, ClientID: string(r.ClientID), Username: string(r.Username), Source: r.Source, Cluster: r.Cluster,
	}
	for e := connlog.Refused; e <= connlog.Ended; e++ {
		if e.String() == r.Event {
			filter.Event = e
		}
	}
	if r.Since > 0 {
		filter.Since = time.Now().Add(-time.Duration(r.Since) * time.Millisecond)
	}
	limit := min(max(r.Limit, 1), maxPage)
	if value := fields[r.By]; value != nil {
		if r.Scan {
			return scanGroups(log, filter, r.From, value), nil
		}
		for _, g := range log.Count(filter, value, limit) {
			out.Groups = append(out.Groups, group{Value: []byte(g.Value), Count: g.Count, Devices: g.Devices, Last: g.Last.UnixMilli()})
		}
		return out, nil
	}
	if r.Scan {
		return scanEntries(log, filter, r.From, limit), nil
	}
	found, more := log.List(filter, limit)
	out.More = more
	size := 0
	for i := range found {
		c := newConnection(&found[i])
		if size += c.size(); size > maxPageBytes && i > 0 {
			out.More = true
			break
		}
		out.Entries = append(out.Entries, c)
	}
	return out, nil
}

func newConnection(e *connlog.Entry) connection {
	c := connection{
		Event: uint8(e.Event), Count: e.Count, First: e.First.UnixMilli(), Last: e.Last.UnixMilli(), Reason: e.Reason, Detail: e.Detail, Text: []byte(e.Text),
		Key: []byte(e.Key), ClientID: []byte(e.ClientID), Username: []byte(e.Username), Source: e.Source, Listener: e.Listener, Protocol: e.Protocol,
		Cluster: e.Cluster, Node: e.Node, Begun: e.Begun,
	}
	for _, t := range e.Tries {
		c.Tries = append(c.Tries, try{Node: t.Node, Reason: t.Reason, Text: []byte(t.Text)})
	}
	return c
}

// size is about how many bytes the entry takes in an answer.
func (c *connection) size() int {
	n := 256 + len(c.Text) + len(c.Key) + len(c.ClientID) + len(c.Username)
	for i := range c.Tries {
		n += 64 + len(c.Tries[i].Text)
	}
	return n
}

func (c *connection) json() client.Connection {
	out := client.Connection{
		Event: connlog.Event(c.Event).String(), Reason: c.Reason, Detail: c.Detail, Cause: string(c.Text), Count: c.Count, First: time.UnixMilli(c.First).UTC(),
		Last: time.UnixMilli(c.Last).UTC(), Key: string(c.Key), ClientID: string(c.ClientID), Username: string(c.Username), Listener: c.Listener,
		Protocol: c.Protocol, Cluster: c.Cluster, Node: c.Node,
	}
	if c.Source.IsValid() {
		out.Remote = c.Source.String()
	}
	for _, t := range c.Tries {
		out.Attempts = append(out.Attempts, client.ConnectionAttempt{Node: t.Node, Reason: t.Reason, Cause: string(t.Text)})
	}
	return out
}

func newConnectionsRequest(q *api.ConnectionQuery) connectionsRequest {
	return connectionsRequest{
		Device: []byte(q.Device), Event: q.Event, Reason: q.Reason, ClientID: []byte(q.ClientID), Username: []byte(q.Username), Source: q.Source,
		Cluster: q.Cluster, Since: q.Since.Milliseconds(), Limit: q.Limit,
	}
}

// ListConnections implements api.ConnectionLog.
func (f *Fleet) ListConnections(ctx context.Context, q api.ConnectionQuery) client.ConnectionList {
	if q.All {
		return f.listAllConnections(ctx, &q)
	}
	answers, missing := connectionsCall.AskAll(ctx, &f.gateways, newConnectionsRequest(&q))
	topo, out := f.tables.Topology(), client.ConnectionList{Items: []client.Connection{}, Coverage: rpc.Coverage(missing)}
	for _, a := range answers {
		out.More = out.More || a.Reply.More
		name := ""
		if g, ok := topo.Gateway(a.Gateway); ok {
			name = g.Name
		}
		for i := range a.Reply.Entries {
			j := a.Reply.Entries[i].json()
			j.Gateway, j.GatewayName = string(a.Gateway), name
			out.Items = append(out.Items, j)
		}
	}
	slices.SortStableFunc(out.Items, func(a, b client.Connection) int { return b.Last.Compare(a.Last) })
	if len(out.Items) > q.Limit {
		out.Items, out.More = out.Items[:q.Limit], true
	}
	return out
}
