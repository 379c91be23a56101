package rabbitmq

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

const (
	// A session has up to two queues, named with this prefix, its client identifier, and "qos0" or "qos1".
	sessionQueuePrefix = "mqtt-subscription-"
	// queuesCursor begins the cursors of the second half of the list.
	queuesCursor = "queues:"

	connectionsPath = "/connections?columns=name,node,protocol,user,client_properties.client_id"
	queuesPath      = "/queues?columns=name,node,consumers,auto_delete,exclusive&name=" + sessionQueuePrefix
)

// ListClients implements driver.ClientLister. It lists the connections, and then the queues of offline sessions.
func (d *restAPI) ListClients(ctx context.Context, cursor string) (page driver.ClientPage, err error) {
	if rest, ok := strings.CutPrefix(cursor, queuesCursor); ok {
		return d.listOfflineSessions(ctx, rest)
	}
	connections, next, err := readPage[struct {
		Node           fsm.NodeName
		Protocol, User string
		Properties     any `json:"client_properties"` // an array if it is empty
	}](ctx, &d.api, connectionsPath, cursor)
	for _, c := range connections {
		properties, _ := c.Properties.(map[string]any)
		if id, _ := properties["client_id"].(string); strings.Contains(c.Protocol, "MQTT") {
			page.Clients = append(page.Clients, driver.ListedClient{
				ID: id, Node: c.Node, Client: driver.Client{Connected: true, Username: c.User},
			})
		}
	}
	page.Next = cmp.Or(next, queuesCursor)
	return page, err
}

func (d *restAPI) listOfflineSessions(ctx context.Context, cursor string) (page driver.ClientPage, err error) {
	queues, next, err := readPage[struct {
		Name       string
		Node       fsm.NodeName
		Consumers  int
		AutoDelete bool `json:"auto_delete"`
		Exclusive  bool
	}](ctx, &d.api, queuesPath, cursor)
	hasQoS1 := map[string]bool{}
	for _, q := range queues {
		if base, ok := strings.CutSuffix(q.Name, "qos1"); ok {
			hasQoS1[base] = true
		}
	}
	for _, q := range queues {
		rest, isSession := strings.CutPrefix(q.Name, sessionQueuePrefix)
		id, isLasting := strings.CutSuffix(rest, "qos1")
		if !isLasting {
			id, isLasting = strings.CutSuffix(rest, "qos0")
			isLasting = isLasting && !hasQoS1[sessionQueuePrefix+id]
		}
		if isSession && isLasting && q.Consumers == 0 && !q.AutoDelete && !q.Exclusive {
			page.Clients = append(page.Clients, driver.ListedClient{ID: id, Node: q.Node, UsernameUnknown: true})
		}
	}
	if next != "" {
		page.Next = queuesCursor + next
	} else if err == nil {
		page.Warnings = d.checkHiddenQueues(ctx)
	}
	return page, err
}

// checkHiddenQueues compares the queues that the user may list with the broker's total. RabbitMQ leaves out the queues
// of virtual hosts in which the user has no permission, and gives no error.
func (d *restAPI) checkHiddenQueues(ctx context.Context) []string {
	var overview struct {
		Totals struct{ Queues *int } `json:"object_totals"`
	}
	var visible struct {
		Count *int `json:"total_count"`
	}
	res, err := d.api.GetList(ctx, "/overview")
	if err = cmp.Or(err, res.Decode(&overview)); err == nil {
		res, err = d.api.GetList(ctx, "/queues?columns=name&page_size=1&page=1")
		err = cmp.Or(err, res.Decode(&visible))
	}
	const advice = "give the user a permission in each virtual host (an empty one is enough), and adopt again"
	switch total := overview.Totals.Queues; {
	case err != nil || total == nil || visible.Count == nil:
		return []string{"RabbitMQ did not report its number of queues, so offline sessions may be missing; " + advice}
	case *visible.Count < *total:
		return []string{fmt.Sprintf("RabbitMQ lists only %d of its %d queues, so offline sessions may be missing; %s",
			*visible.Count, *total, advice)}
	}
	return nil
}

// readPage reads one page of the largest size that RabbitMQ allows.
func readPage[T any](ctx context.Context, api *driver.API, path, cursor string) (items []T, next string, err error) {
	number, err := driver.ParsePageNumber(cursor)
	if err != nil {
		return nil, "", err
	}
	res, err := api.GetList(ctx, path+"&sort=name&page_size=500&page="+strconv.Itoa(number))
	if res.Status == http.StatusBadRequest && bytes.Contains(res.Body, []byte("page_out_of_range")) {
		return nil, "", nil // the list has become shorter
	}
	var reply struct {
		Items []T
		Pages int `json:"page_count"`
	}
	if err = cmp.Or(err, res.Decode(&reply)); err != nil || reply.Items == nil {
		return nil, "", cmp.Or(err, driver.BadAnswer("the answer is not a page of a list"))
	}
	if number < reply.Pages && len(reply.Items) > 0 {
		next = strconv.Itoa(number + 1)
	}
	return reply.Items, next, nil
}
