// Package emqx4 is the driver for EMQX 4. Through its REST API it lists nodes and the sessions on them.
package emqx4

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/node/upstream/internal/census"
)

const clientsPerPage = 1000

type restAPI struct{ api driver.API }

// New is a driver.Factory.
func New(spec fsm.ClusterSpec, h *driver.HTTPClient) driver.Driver {
	return &restAPI{driver.API{Spec: spec, HTTP: h, Root: "/api/v4"}}
}

// envelope surrounds every answer. Errors come with status 200 too.
type envelope[T any] struct {
	Code *int
	Data []T
	Meta struct{ HasNext *bool }
}

func (e *envelope[T]) checkCode() error {
	const wrongPassword, noSuchUser = 103, 105
	switch {
	case e.Code == nil, *e.Code == 0 && e.Data == nil:
		return driver.BadAnswer("the answer is not a list")
	case *e.Code >= wrongPassword && *e.Code <= noSuchUser:
		return &driver.Error{Class: driver.ClassUnauthorized, Detail: "the credential is not accepted"}
	case *e.Code != 0:
		return driver.BadAnswer(fmt.Sprintf("the answer has the error code %d", *e.Code))
	}
	return nil
}

// Members implements driver.Driver.
func (d *restAPI) Members(ctx context.Context, stored []fsm.Node) ([]driver.Member, error) {
	members, _, err := driver.Discovery{Spec: &d.api.Spec, ListNodes: d.listNodes}.FindMembers(ctx, stored)
	return members, err
}

func (d *restAPI) listNodes(ctx context.Context, raw string) (members []driver.Member, err error) {
	var reply envelope[struct {
		Node   fsm.NodeName
		Status string `json:"node_status"`
	}]
	if err := cmp.Or(d.api.Get(ctx, raw, "/nodes", &reply), reply.checkCode()); err != nil {
		return nil, err
	}
	if more := reply.Meta.HasNext; more != nil && *more {
		return nil, driver.BadAnswer("the answer is only a part of the nodes")
	}
	for _, n := range reply.Data {
		// A node that does not reply has an error instead of a status, and vanishes from the list a moment later.
		state := driver.StateOf(strings.EqualFold(n.Status, "running"))
		members = append(members, driver.Member{Name: n.Node, State: state, Replicant: true})
	}
	return members, nil
}

// ListClients implements driver.ClientLister.
func (d *restAPI) ListClients(ctx context.Context, cursor string) (driver.ClientPage, error) {
	return census.Lister{
		URLs: d.api.Spec.ManagementURLs, ReadPage: d.readPage, ReadTotals: d.readTotals,
		Advice: "EMQX 4.0 lists only the node that answers; with a later version, adopt again",
	}.ListClients(ctx, cursor)
}

func (d *restAPI) readTotals(ctx context.Context, raw string) (census.Totals, error) {
	var reply envelope[struct {
		Node        fsm.NodeName
		Connections json.Number // includes offline sessions; a node that does not reply has none
	}]
	if err := cmp.Or(d.api.Get(ctx, raw, "/nodes", &reply), reply.checkCode()); err != nil {
		return nil, err
	}
	totals := census.Totals{}
	for _, n := range reply.Data {
		totals[n.Node] = census.ParseCount(n.Connections)
	}
	return totals, nil
}

func (d *restAPI) readPage(ctx context.Context, cursor string) (page driver.ClientPage, err error) {
	number, err := driver.ParsePageNumber(cursor)
	if err != nil {
		return page, err
	}
	var reply envelope[struct {
		ClientID, Username string
		Node               fsm.NodeName
		Connected          bool
	}]
	res, err := d.api.GetList(ctx, fmt.Sprintf("/clients?_limit=%d&_page=%d", clientsPerPage, number))
	if err := cmp.Or(err, res.Decode(&reply), reply.checkCode()); err != nil {
		return page, err
	}
	for _, c := range reply.Data {
		if c.Username == "undefined" { // Erlang's word for none
			c.Username = ""
		}
		page.Clients = append(page.Clients, driver.ListedClient{
			ID: c.ClientID, Node: c.Node, Client: driver.Client{Connected: c.Connected, Username: c.Username},
		})
	}
	if len(reply.Data) > 0 && *cmp.Or(reply.Meta.HasNext, new(len(reply.Data) >= clientsPerPage)) {
		page.Next = strconv.Itoa(number + 1)
	}
	return page, nil
}
