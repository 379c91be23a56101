package fleet

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/node/internal/events"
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
	Entries []events.Connection `cbor:"1,keyasint,omitempty"`
	More    bool                `cbor:"2,keyasint,omitempty"`
	Groups  []group             `cbor:"3,keyasint,omitempty"`
	Next    uint64              `cbor:"4,keyasint,omitempty"` // From of the next page of a scan, 0 on the last one
	Chunks  [][]group           `cbor:"5,keyasint,omitempty"` // the groups of a scan, at most maxPage in each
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
		c := events.NewConnection(&found[i])
		if size += c.Size(); size > maxPageBytes && i > 0 {
			out.More = true
			break
		}
		out.Entries = append(out.Entries, c)
	}
	return out, nil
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
			j := a.Reply.Entries[i].JSON()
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
