package fleet

import (
	"context"
	"strconv"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/node/internal/events"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

// scanEntries returns a page of entries by position.
func scanEntries(log *connlog.Log, f connlog.Filter, from uint64, limit int) (out connectionsReply) {
	const reserve = 64 // for the rest of the last position
	size := 0
	out.Next = log.Scan(f, from, func(e *connlog.Entry) bool {
		c := events.NewConnection(e)
		out.Entries, size = append(out.Entries, c), size+c.Size()
		return size > maxPageBytes || len(out.Entries) >= min(limit, maxPage-reserve)
	})
	return out
}

// listAllConnections returns the entries from q.From to the first position at which the page of a gateway ends. An
// older release sends its newest entries each time, of which those in this range count.
func (f *Fleet) listAllConnections(ctx context.Context, q *api.ConnectionQuery) client.ConnectionList {
	request := newConnectionsRequest(q)
	request.Scan, request.From = true, q.From
	answers, missing := connectionsCall.AskAll(ctx, &f.gateways, request)
	out := client.ConnectionList{Items: []client.Connection{}, Coverage: rpc.Coverage(missing)}
	var end uint64
	for _, a := range answers {
		if next := a.Reply.Next; next != 0 && (end == 0 || next < end) {
			end, out.NextCursor = next, strconv.FormatUint(next, 10)
		}
	}
	for _, a := range answers {
		out.More = out.More || a.Reply.More
		g, _ := f.tables.Topology().Gateway(a.Gateway)
		for _, c := range a.Reply.Entries {
			e := connlog.Entry{Key: string(c.Key), ClientID: string(c.ClientID), Source: c.Source}
			if at := e.Position(); at >= q.From && (end == 0 || at < end) {
				j := c.JSON()
				j.Gateway, j.GatewayName = string(a.Gateway), g.Name
				out.Items = append(out.Items, j)
			}
		}
	}
	return out
}
