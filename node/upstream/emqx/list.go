package emqx

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/node/upstream/internal/census"
)

const (
	clientsPerPage = 1000
	// scanPrefix marks a cursor of /clients_v2. Any other is a page number of /clients.
	scanPrefix = "scan:"
)

// ListClients implements driver.ClientLister.
func (d restAPI) ListClients(ctx context.Context, cursor string) (driver.ClientPage, error) {
	return census.Lister{
		URLs: d.spec.ManagementURLs, ReadPage: d.readPage, ReadTotals: d.readTotals,
		Advice: "check that the credential may see all clients, and adopt again",
	}.ListClients(ctx, cursor)
}

func (d restAPI) readTotals(ctx context.Context, raw string) (census.Totals, error) {
	var nodes []struct {
		Node        fsm.NodeName
		Connections json.Number // includes offline sessions; a stopped node has none
	}
	res, err := d.sendRequest(ctx, raw, http.MethodGet, "/nodes", nil)
	if err := cmp.Or(err, res.Decode(&nodes)); err != nil {
		return nil, err
	}
	totals := census.Totals{}
	for _, n := range nodes {
		totals[n.Node] = census.ParseCount(n.Connections)
	}
	return totals, nil
}

// readPage prefers /clients_v2 (since 5.7), because numbered pages shift when clients leave.
func (d restAPI) readPage(ctx context.Context, cursor string) (driver.ClientPage, error) {
	query := url.Values{"limit": {strconv.Itoa(clientsPerPage)}}
	position, scanning := strings.CutPrefix(cursor, scanPrefix)
	if scanning {
		query.Set("cursor", position)
	}
	if scanning || cursor == "" {
		res, err := d.getList(ctx, "/clients_v2?fields=clientid,username,node,connected&"+query.Encode())
		if err != nil {
			return driver.ClientPage{}, err
		}
		if scanning || res.Status == http.StatusOK {
			return parseClients(res, 0)
		}
	}
	number, err := driver.ParsePageNumber(cursor)
	if err != nil {
		return driver.ClientPage{}, err
	}
	query.Set("page", strconv.Itoa(number))
	res, err := d.getList(ctx, "/clients?"+query.Encode())
	if err != nil {
		return driver.ClientPage{}, err
	}
	return parseClients(res, number)
}

func (d restAPI) getList(ctx context.Context, path string) (driver.Response, error) {
	return d.http.GetList(ctx, &d.spec, func(raw string) string {
		base, err := parseBaseURL(raw)
		if err != nil {
			return "" // the request fails
		}
		return base.String() + path
	})
}

// parseClients reads the page with this number, 0 for a page of /clients_v2.
func parseClients(res driver.Response, number int) (page driver.ClientPage, err error) {
	var reply struct {
		Data []struct {
			ClientID, Username string
			Node               fsm.NodeName
			Connected          bool
		}
		Meta struct {
			Cursor  string
			HasNext *bool // since 5.0.15
		}
	}
	if err := res.Decode(&reply); err != nil || reply.Data == nil {
		return page, cmp.Or(err, driver.BadAnswer("the answer is not a list of clients"))
	}
	for _, c := range reply.Data {
		page.Clients = append(page.Clients, driver.ListedClient{
			ID: c.ClientID, Node: c.Node, Client: driver.Client{Connected: c.Connected, Username: c.Username},
		})
	}
	switch {
	case number == 0 && reply.Meta.Cursor != "":
		page.Next = scanPrefix + reply.Meta.Cursor
	case number > 0 && len(reply.Data) > 0 && *cmp.Or(reply.Meta.HasNext, new(len(reply.Data) >= clientsPerPage)):
		page.Next = strconv.Itoa(number + 1)
	}
	return page, nil
}
