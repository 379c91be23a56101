package emqx

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// ListSubscriptions implements driver.SubscriptionLister.
func (d restAPI) ListSubscriptions(ctx context.Context, clientID string) (*driver.Subscribed, error) {
	body, found, err := d.requestClient(ctx, http.MethodGet, clientID, "/subscriptions")
	if !found {
		return nil, err
	}
	return parseSubscriptions(body)
}

func parseSubscriptions(body []byte) (*driver.Subscribed, error) {
	var rows []struct {
		Topic             string `json:"topic"`
		QoS               byte   `json:"qos"`
		NoLocal           byte   `json:"nl"`
		RetainAsPublished byte   `json:"rap"`
		RetainHandling    byte   `json:"rh"`
	}
	valid := json.Unmarshal(body, &rows) == nil && rows != nil
	listed := &driver.Subscribed{Exact: true}
	for _, r := range rows {
		valid = valid && r.Topic != "" && max(r.QoS, r.RetainHandling) <= 2 && max(r.NoLocal, r.RetainAsPublished) <= 1
		options := r.QoS | r.NoLocal<<2 | r.RetainAsPublished<<3 | r.RetainHandling<<4
		listed.List = append(listed.List, fsm.Subscription{Filter: r.Topic, Options: options})
	}
	if !valid {
		return nil, driver.BadAnswer("the answer is not a list of subscriptions")
	}
	return listed, nil
}
