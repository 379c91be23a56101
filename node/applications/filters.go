package applications

import (
	"context"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
)

// A hub has more filters than one answer takes. So its description has only the first ones, and the rest come in pages.
const (
	maxShownFilters = 1024
	maxPageBytes    = 512 << 10
)

var filtersCall = rpc.Method[filtersRequest, filtersPage]{Name: "applications-filters"}

type filtersRequest struct {
	ID    string `cbor:"1,keyasint"`           // the application's hash
	After string `cbor:"2,keyasint,omitempty"` // the last filter of the previous page
}

type filtersPage struct {
	Filters []string `cbor:"1,keyasint,omitempty"`
	More    bool     `cbor:"2,keyasint,omitempty"`
	// Since is when the application connected, in Unix nanoseconds; 0 if it is not connected to this gateway.
	Since int64 `cbor:"3,keyasint,omitempty"`
}

// listFilters returns the filters of an application from ListLocal.
func (o *Overview) listFilters(a *client.Application) []string {
	if o.ListFilters == nil {
		return slices.Clone(a.Filters)
	}
	return o.ListFilters(identify(a))
}

func listStoredFilters(record *fsm.Application) []string {
	filters := make([]string, len(record.Filters))
	for i, f := range record.Filters {
		filters[i] = f.Filter
	}
	return filters
}

// selectShown sorts filters, and returns the first ones.
func selectShown(filters []string) []string {
	slices.Sort(filters)
	return filters[:min(len(filters), maxShownFilters)]
}

// cutPage returns the page that follows a filter. It changes filters.
func cutPage(filters []string, after string) filtersPage {
	filters = slices.DeleteFunc(filters, func(f string) bool { return f <= after })
	slices.Sort(filters)
	n := 0
	for bytes := 0; n < min(len(filters), rpc.MaxItems) && bytes < maxPageBytes; n++ {
		bytes += len(filters[n])
	}
	return filtersPage{Filters: filters[:n], More: n < len(filters)}
}

func (o *Overview) answerFilters(_ context.Context, r filtersRequest) (page filtersPage, _ error) {
	for _, a := range o.ListLocal() {
		if hashID(identify(&a)) == r.ID {
			page = cutPage(o.listFilters(&a), r.After)
			page.Since = a.Connection.Since.UnixNano()
		}
	}
	return page, nil
}

// ListApplicationFilters returns the filters of an application that sort after a filter, from its newest connection or
// else from its record. found is false if the gateways that answered know of neither.
func (o *Overview) ListApplicationFilters(ctx context.Context, id, after string) (out client.FilterList, found bool) {
	var page filtersPage
	for _, answer := range filtersCall.Broadcast(ctx, o.Peer, filtersRequest{id, after}) {
		if answer.Err != nil { // also an older release, which may have the connection
			out.Missing, out.Partial = append(out.Missing, string(answer.Gateway)), true
		} else if answer.Reply.Since > page.Since {
			page, found = answer.Reply, true
		}
	}
	for _, record := range o.Tables.Topology().Applications {
		if !found && hashID(record.ID) == id && !record.Expired(time.Now().UnixMilli()) {
			page, found = cutPage(listStoredFilters(record), after), true
		}
	}
	if out.Items = append([]string{}, page.Filters...); page.More && len(page.Filters) > 0 {
		out.NextCursor = page.Filters[len(page.Filters)-1]
	}
	return out, found
}
