package rabbitmq

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// ListSubscriptions implements driver.SubscriptionLister for the default virtual host. The list is not exact: before
// 3.12, QoS 0 subscriptions end with the connection, and a routing key does not tell a dot from a slash.
func (d restAPI) ListSubscriptions(ctx context.Context, clientID string) (*driver.Subscribed, error) {
	var list []fsm.Subscription
	for _, qos := range []byte{1, 0} { // a filter that is bound to both queues keeps the higher QoS
		filters, err := d.listFilters(ctx, clientID, qos)
		if err != nil {
			return nil, err
		}
		for _, filter := range filters {
			if !slices.ContainsFunc(list, func(s fsm.Subscription) bool { return s.Filter == filter }) {
				list = append(list, fsm.Subscription{Filter: filter, Options: qos})
			}
		}
	}
	if len(list) == 0 {
		return nil, nil
	}
	return &driver.Subscribed{List: list}, nil
}

// listFilters reads the bindings of the session's queue for one QoS. A queue that does not exist has none.
func (d restAPI) listFilters(ctx context.Context, clientID string, qos byte) (filters []string, err error) {
	name := sessionQueuePrefix + clientID + "qos" + strconv.Itoa(int(qos))
	res, err := d.api.GetList(ctx, "/queues/%2F/"+url.PathEscape(name)+"/bindings")
	if err != nil || res.Status == http.StatusNotFound {
		return nil, err
	}
	var bindings []struct {
		Source     string `json:"source"`
		RoutingKey string `json:"routing_key"`
	}
	if err := res.Decode(&bindings); err != nil {
		return nil, err
	}
	toFilter := strings.NewReplacer(clientID, clientID, ".", "/", "*", "+") // dots in the device's own name stay
	for _, b := range bindings {
		if b.Source != "" && b.RoutingKey != "" { // every queue is bound to the nameless exchange
			filters = append(filters, toFilter.Replace(b.RoutingKey))
		}
	}
	return filters, nil
}
