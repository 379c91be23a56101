// Package emqx is the driver for EMQX 5 and 6. Through their REST API it lists nodes, publishes commands, and reads
// and deletes sessions.
package emqx

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/upstream/driver"
)

type restAPI struct {
	spec fsm.ClusterSpec
	http *driver.HTTPClient
}

// New is a driver.Factory.
func New(spec fsm.ClusterSpec, h *driver.HTTPClient) driver.Driver { return restAPI{spec, h} }

// sendRequest calls the API at one management URL. path is escaped already.
func (d restAPI) sendRequest(ctx context.Context, raw, method, path string, body []byte) (driver.Response, error) {
	base, err := parseBaseURL(raw)
	if err != nil {
		return driver.Response{}, err
	}
	base.RawPath = base.EscapedPath() + path
	base.Path, _ = url.PathUnescape(base.RawPath)
	return d.http.Do(ctx, &d.spec, method, base.String(), body)
}

// Members reads GET /nodes.
func (d restAPI) Members(ctx context.Context, stored []fsm.Node) ([]driver.Member, error) {
	members, raw, err := driver.Discovery{Spec: &d.spec, ListNodes: d.listNodes}.FindMembers(ctx, stored)
	if err == nil {
		d.markEvacuating(ctx, raw, members, stored)
	}
	return members, err
}

func (d restAPI) listNodes(ctx context.Context, raw string) ([]driver.Member, error) {
	a, err := d.sendRequest(ctx, raw, http.MethodGet, "/nodes", nil)
	if err = cmp.Or(err, a.Err()); err != nil {
		return nil, err
	}
	return decodeNodes(a.Body)
}

// parseBaseURL returns the root of the REST API: the URL itself, or with /api/v5 when it has no path.
func parseBaseURL(raw string) (*url.URL, error) {
	u, err := url.Parse(raw)
	if err != nil || u.Hostname() == "" {
		return nil, driver.BadAnswer("the URL is not usable")
	}
	u.Path, u.RawPath = strings.TrimRight(u.Path, "/"), strings.TrimRight(u.RawPath, "/")
	if u.Path == "" {
		u.Path = "/api/v5"
	}
	return u, nil
}

// decodeNodes reads the array of GET /nodes. Keys but "node" are optional and unknown ones ignored, since a stopped
// member carries only its name, status and role.
func decodeNodes(body []byte) ([]driver.Member, error) {
	var list []map[string]json.RawMessage
	if err := json.Unmarshal(body, &list); err != nil || list == nil {
		return nil, driver.BadAnswer("the answer is not a JSON array of nodes")
	}
	members := make([]driver.Member, len(list))
	for i, entry := range list {
		members[i] = driver.Member{State: nodeState(entry), Replicant: string(entry["role"]) == `"replicant"`}
		_ = json.Unmarshal(entry["node"], &members[i].Name) // the caller reports an entry without a name
	}
	return members, nil
}

// nodeState normalises a node's status: "running" in any case (5.0.0–5.0.4 write "Running") or true is up, "stopped" or
// false is down. A member that is listed with an error or with a status nobody knows is suspect: gateways then try
// others first.
func nodeState(entry map[string]json.RawMessage) fsm.NodeState {
	if _, ok := entry["error"]; ok {
		return fsm.NodeSuspect
	}
	switch strings.ToLower(string(bytes.Trim(bytes.TrimSpace(entry["node_status"]), `"`))) {
	case "running", "true":
		return fsm.NodeUp
	case "stopped", "false":
		return fsm.NodeDown
	}
	return fsm.NodeSuspect
}
