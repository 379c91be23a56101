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
	"slices"
	"strings"
	"sync"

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

// Members reads GET /nodes. A running node answers for the whole cluster, so the first list counts. If it lacks a
// stored node, the remaining URLs are asked too.
func (d restAPI) Members(ctx context.Context, stored []fsm.Node) (members []driver.Member, err error) {
	err = driver.TryURLs(ctx, d.spec.ManagementURLs, func(i int, raw string) (err error) {
		if members, err = d.listNodes(ctx, raw); err != nil {
			return err
		}
		if others := d.spec.ManagementURLs[i+1:]; len(others) > 0 && lacksStoredNode(members, stored) {
			members = mergeAnswers(append([][]driver.Member{members}, d.listNodesAtAll(ctx, others)...), stored)
		}
		d.markEvacuating(ctx, raw, members, stored)
		return nil
	})
	return members, err
}

// listNodesAtAll asks several URLs at the same time and returns the good answers in the order of the URLs.
func (d restAPI) listNodesAtAll(ctx context.Context, urls []string) [][]driver.Member {
	answers := make([][]driver.Member, len(urls))
	var wg sync.WaitGroup
	for i, raw := range urls {
		wg.Go(func() { answers[i], _ = d.listNodes(ctx, raw) })
	}
	wg.Wait()
	return slices.DeleteFunc(answers, func(a []driver.Member) bool { return a == nil })
}

func (d restAPI) listNodes(ctx context.Context, raw string) ([]driver.Member, error) {
	a, err := d.sendRequest(ctx, raw, http.MethodGet, "/nodes", nil)
	if err = cmp.Or(err, a.Err()); err != nil {
		return nil, err
	}
	base, _ := parseBaseURL(raw) // sendRequest has parsed it
	return parseNodes(a.Body, d.spec, base)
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

// parseNodes reads the array of GET /nodes. Keys but "node" are optional and unknown ones ignored, since a stopped
// member carries only its name, status and role. Of entries with the same name the first counts.
func parseNodes(body []byte, spec fsm.ClusterSpec, base *url.URL) ([]driver.Member, error) {
	var list []map[string]json.RawMessage
	if err := json.Unmarshal(body, &list); err != nil || list == nil {
		return nil, driver.BadAnswer("the answer is not a JSON array of nodes")
	}
	if len(list) > fsm.MaxClusterNodes {
		return nil, driver.BadAnswer("the answer lists more nodes than a cluster may have")
	}
	seen := make(map[fsm.NodeName]bool, len(list))
	var out []driver.Member
	usable := false
	for _, entry := range list {
		var name fsm.NodeName
		if json.Unmarshal(entry["node"], &name) != nil || name == "" {
			out = append(out, driver.Member{Problem: "an entry without a node name"})
			continue
		}
		if seen[name] {
			continue
		}
		seen[name] = true
		m := driver.Member{Name: name, State: nodeState(entry), Replicant: string(entry["role"]) == `"replicant"`}
		m.Address, m.Problem = driver.NodeAddress(spec, base.Hostname(), name)
		usable = usable || m.Problem == ""
		out = append(out, m)
	}
	if !usable {
		return nil, driver.BadAnswer("the answer lists no usable node")
	}
	return out, nil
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
