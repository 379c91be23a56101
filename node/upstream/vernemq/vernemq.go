// Package vernemq is the driver for VerneMQ 1 and 2. Through the HTTP form of vmq-admin it lists nodes and the sessions
// on them. The API key is the user name, so the credential is "key:".
package vernemq

import (
	"cmp"
	"context"
	"fmt"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
	"github.com/turnout-mqtt/turnout/node/upstream/internal/census"
)

const (
	// maxNodeSessions is the limit of "session show", which applies to each node.
	maxNodeSessions = 500_000
	// rowTimeoutMillis is how long "session show" waits for a session before it omits it. The default is 100.
	rowTimeoutMillis = 500
)

type restAPI struct{ api driver.API }

// New is a driver.Factory.
func New(spec fsm.ClusterSpec, h *driver.HTTPClient) driver.Driver {
	return &restAPI{driver.API{Spec: spec, HTTP: h, Root: "/api/v1"}}
}

// output is what a command prints. A failure is the type "alert" with status 200.
type output[T any] struct {
	Type  string
	Table []T
}

func (o *output[T]) checkType() error {
	if o.Type != "table" {
		return driver.BadAnswer("the answer is not a table")
	}
	return nil
}

// Members implements driver.Driver.
func (d *restAPI) Members(ctx context.Context, stored []fsm.Node) ([]driver.Member, error) {
	members, _, err := driver.Discovery{Spec: &d.api.Spec, ListNodes: d.listNodes}.FindMembers(ctx, stored)
	return members, err
}

func (d *restAPI) listNodes(ctx context.Context, raw string) (members []driver.Member, err error) {
	var reply output[struct {
		Node    fsm.NodeName
		Running *bool
	}]
	if err := cmp.Or(d.api.Get(ctx, raw, "/cluster/show", &reply), reply.checkType()); err != nil {
		return nil, err
	}
	for _, n := range reply.Table {
		if n.Running == nil {
			return nil, driver.BadAnswer("the answer does not say which nodes are running")
		}
		members = append(members, driver.Member{Name: n.Node, State: driver.StateOf(*n.Running)})
	}
	return members, nil
}

// ListClients implements driver.ClientLister.
func (d *restAPI) ListClients(ctx context.Context, cursor string) (driver.ClientPage, error) {
	return census.Lister{
		URLs: d.api.Spec.ManagementURLs, ReadPage: d.readPage, ReadTotals: d.readTotals,
		Advice: "VerneMQ omits sessions that do not answer within its row timeout, so adopt again when it is less busy",
	}.ListClients(ctx, cursor)
}

// readPage returns all sessions, because VerneMQ has no pages.
func (d *restAPI) readPage(ctx context.Context, cursor string) (page driver.ClientPage, err error) {
	if cursor != "" {
		return page, driver.ErrCursor
	}
	var reply output[struct {
		ClientID string `json:"client_id"`
		User     string
		Node     fsm.NodeName
		Online   bool `json:"is_online"`
	}]
	path := fmt.Sprintf("/session/show?--client_id&--user&--node&--is_online&--limit=%d&--rowtimeout=%d",
		maxNodeSessions, rowTimeoutMillis)
	res, err := d.api.GetList(ctx, path)
	if err := cmp.Or(err, res.Decode(&reply), reply.checkType()); err != nil {
		return page, err
	}
	byNode := map[fsm.NodeName]int{}
	for _, s := range reply.Table {
		if byNode[s.Node]++; byNode[s.Node] == maxNodeSessions {
			return driver.ClientPage{}, driver.BadAnswer(fmt.Sprintf("a node has %d sessions or more", maxNodeSessions))
		}
		if s.User == "undefined" { // Erlang's word for none
			s.User = ""
		}
		page.Clients = append(page.Clients, driver.ListedClient{
			ID: s.ClientID, Node: s.Node, Client: driver.Client{Connected: s.Online, Username: s.User},
			UsernameUnknown: !s.Online && s.User == "",
		})
	}
	return page, nil
}
