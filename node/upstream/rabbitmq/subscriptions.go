package rabbitmq

import (
	"context"
	"net/http"
	"net/url"
	"strings"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// ListSubscriptions implements driver.SubscriptionLister for the default virtual host. The list is not exact: QoS 0
// subscriptions end with the connection, and a routing key does not tell a dot from a slash.
func (d restAPI) ListSubscriptions(ctx context.Context, clientID string) (*driver.Subscribed, error) {
	res, err := d.api.GetList(ctx, "/queues/%2F/"+url.PathEscape("mqtt-subscription-"+clientID+"qos1")+"/bindings")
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
	listed := &driver.Subscribed{}
	for _, b := range bindings {
		if b.Source != "" && b.RoutingKey != "" { // every queue is bound to the nameless exchange
			listed.List = append(listed.List, fsm.Subscription{Filter: toFilter.Replace(b.RoutingKey), Options: 1})
		}
	}
	if len(listed.List) == 0 {
		return nil, nil
	}
	return listed, nil
}
