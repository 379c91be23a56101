package emqx

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"

	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

// Client implements driver.ClientLookup.
func (d restAPI) Client(ctx context.Context, clientID string) (*driver.Client, error) {
	body, found, err := d.requestClient(ctx, http.MethodGet, clientID, "")
	if !found {
		return nil, err
	}
	var reply struct {
		Connected *bool  `json:"connected"`
		Username  string `json:"username"`
	}
	if json.Unmarshal(body, &reply) != nil || reply.Connected == nil {
		return nil, driver.BadAnswer("the answer does not describe a client")
	}
	return &driver.Client{Connected: *reply.Connected, Username: reply.Username}, nil
}

// CountDrops implements driver.DropCounter.
func (d restAPI) CountDrops(ctx context.Context, clientID string) (dropped, sent uint64, err error) {
	body, found, err := d.requestClient(ctx, http.MethodGet, clientID, "")
	var reply struct {
		Dropped *uint64 `json:"mqueue_dropped"`
		Sent    uint64  `json:"send_msg"`
	}
	if !found || json.Unmarshal(body, &reply) != nil || reply.Dropped == nil {
		return 0, 0, cmp.Or(err, driver.BadAnswer("the answer has no count of dropped messages"))
	}
	return *reply.Dropped, reply.Sent, nil
}

// Subscriptions implements driver.ClientLookup.
func (d restAPI) Subscriptions(ctx context.Context, clientID string) (filters []string, err error) {
	body, found, err := d.requestClient(ctx, http.MethodGet, clientID, "/subscriptions")
	var list []struct {
		Topic string `json:"topic"`
	}
	parsed := found && json.Unmarshal(body, &list) == nil
	for _, s := range list {
		filters = append(filters, s.Topic)
	}
	if !parsed || slices.Contains(filters, "") {
		return nil, cmp.Or(err, driver.BadAnswer("the answer is not a list of subscriptions"))
	}
	return filters, nil
}

// DeleteSession implements driver.SessionDeleter. If the client is connected, EMQX disconnects it.
func (d restAPI) DeleteSession(ctx context.Context, clientID string) (existed bool, err error) {
	_, existed, err = d.requestClient(ctx, http.MethodDelete, clientID, "")
	return existed, err
}

// requestClient sends a request about a client to one URL after the other, so it must be safe to repeat.
func (d restAPI) requestClient(ctx context.Context, method, id, path string) (body []byte, found bool, err error) {
	err = driver.TryURLs(ctx, d.spec.ManagementURLs, func(_ int, raw string) error {
		a, err := d.sendRequest(ctx, raw, method, "/clients/"+url.PathEscape(id)+path, nil)
		if a.Status == http.StatusNotFound && noSuchClient(a.Body) {
			return nil
		}
		err = cmp.Or(err, a.Err())
		body, found = a.Body, err == nil
		return err
	})
	return body, found, err
}

// noSuchClient tells a missing client from a missing path. The code was RESOURCE_NOT_FOUND up to 5.0.15.
func noSuchClient(body []byte) bool {
	var r apiReply
	return json.Unmarshal(body, &r) == nil && (r.Code == "CLIENTID_NOT_FOUND" || r.Code == "RESOURCE_NOT_FOUND")
}
