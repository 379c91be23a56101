package rabbitmq

import (
	"bytes"
	"cmp"
	"context"
	"net/http"
	"slices"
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

type queue struct {
	Name       string
	Node       fsm.NodeName
	Consumers  int
	AutoDelete bool `json:"auto_delete"`
	Exclusive  bool
}

// listOfflineSessions lists a session with two queues once, at its QoS 1 queue.
func (d *restAPI) listOfflineSessions(ctx context.Context, cursor string) (page driver.ClientPage, err error) {
	queues, next, err := readPage[queue](ctx, &d.api, queuesPath, cursor)
	var following []queue
	if err == nil && next != "" && mayEndWithinSession(queues) {
		following, _, err = readPage[queue](ctx, &d.api, queuesPath, next)
	}
	if err != nil {
		return page, err
	}
	exists := map[string]bool{}
	for _, q := range slices.Concat(queues, following) {
		exists[q.Name] = true
	}
	for _, q := range queues {
		rest, isSession := strings.CutPrefix(q.Name, sessionQueuePrefix)
		id, isMain := strings.CutSuffix(rest, "qos1")
		if !isMain {
			id, isMain = strings.CutSuffix(rest, "qos0")
			isMain = isMain && !exists[sessionQueuePrefix+id+"qos1"]
		}
		if isSession && isMain && q.Consumers == 0 && !q.AutoDelete && !q.Exclusive {
			page.Clients = append(page.Clients, driver.ListedClient{ID: id, Node: q.Node, UsernameUnknown: true})
		}
	}
	if next != "" {
		page.Next = queuesCursor + next
	} else {
		page.Warnings = d.checkTotals(ctx)
	}
	return page, nil
}

// mayEndWithinSession reports whether the next page may have the QoS 1 queue for a QoS 0 queue of this page. The list
// is sorted by name, so every name between the two begins with the name of the QoS 0 queue.
func mayEndWithinSession(queues []queue) bool {
	return slices.ContainsFunc(queues, func(q queue) bool {
		return strings.HasSuffix(q.Name, "qos0") && strings.HasPrefix(queues[len(queues)-1].Name, q.Name)
	})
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
