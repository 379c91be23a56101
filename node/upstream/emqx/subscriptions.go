package emqx

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// ListSubscriptions implements driver.SubscriptionLister. EMQX lists filters with the client's mountpoint, so the list
// is of no use unless that is known.
func (d restAPI) ListSubscriptions(ctx context.Context, clientID string) (*driver.Subscribed, error) {
	body, found, err := d.requestClient(ctx, http.MethodGet, clientID, "/subscriptions")
	if !found {
		return nil, err
	}
	listed, err := parseSubscriptions(body)
	if err != nil || len(listed.List) == 0 {
		return listed, err
	}
	mountpoint, err := d.ClientMountpoint(ctx, clientID)
	if err != nil {
		return nil, err
	}
	for i, s := range listed.List {
		if listed.List[i].Filter, found = unmountFilter(s.Filter, mountpoint); !found {
			return nil, nil
		}
	}
	return listed, nil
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
