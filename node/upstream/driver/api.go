package driver

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"strings"

	"github.com/turnout-mqtt/turnout/fsm"
)

// API reads JSON from the management API of one cluster.
type API struct {
	Spec fsm.ClusterSpec
	HTTP *HTTPClient
	Root string // such as "/api/v4"; a management URL may end with it or leave it out
}

// URL joins a management URL and a path below the root. path is escaped already, and may have a query.
func (a *API) URL(raw, path string) string {
	u := parseURL(raw)
	return u.Scheme + "://" + u.Host + strings.TrimSuffix(strings.TrimRight(u.EscapedPath(), "/"), a.Root) + a.Root + path
}

// Get decodes the answer of one server into out.
func (a *API) Get(ctx context.Context, raw, path string, out any) error {
	res, err := a.HTTP.Do(ctx, &a.Spec, http.MethodGet, a.URL(raw, path), nil)
	return cmp.Or(err, res.Decode(out))
}

// GetList is [HTTPClient.GetList] at the first server that is in working order.
func (a *API) GetList(ctx context.Context, path string) (Response, error) {
	return a.HTTP.GetList(ctx, &a.Spec, func(raw string) string { return a.URL(raw, path) })
}

// GetList reads a list of clients, which may be larger and slower than other answers. It tries the management URLs in
// order. Status 400 and 404 are left to the caller, because every server would say the same.
func (h *HTTPClient) GetList(
	ctx context.Context, spec *fsm.ClusterSpec, target func(raw string) string,
) (res Response, err error) {
	err = TryURLs(ctx, spec.ManagementURLs, func(_ int, raw string) (err error) {
		res, err = h.sendRequest(ctx, spec, http.MethodGet, target(raw), nil, limits{listTimeout, maxListBytes})
		if res.Status == http.StatusBadRequest || res.Status == http.StatusNotFound {
			return nil
		}
		return cmp.Or(err, res.Err())
	})
	return res, err
}

// Decode reads the JSON of a successful answer.
func (r Response) Decode(out any) error {
	if err := r.Err(); err != nil {
		return err
	}
	if json.Unmarshal(r.Body, out) != nil {
		return BadAnswer("the answer is not the JSON that this driver expects")
	}
	return nil
}
