package api

import (
	"context"
	"regexp"
	"slices"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

func (a *API) listOwnConnections(ctx context.Context, in *listConnectionsInput) (*answer[client.ConnectionList], error) {
	index, out := a.tables.Index(), client.ConnectionList{Items: a.listEarlyRefusals(ctx, *in)}
	next, err := a.readOwnClusters(ctx, in.Cluster, in.Cursor, func(cluster, cursor string) (string, bool, error) {
		q := *in
		q.Cluster, q.Cursor = cluster, cursor
		part, err := a.listConnections(ctx, &q)
		if err != nil {
			return "", false, err
		}
		out.Items, out.More = append(out.Items, part.Body.Items...), out.More || part.Body.More
		addCoverage(&out.Coverage, part.Body.Coverage)
		return part.Body.NextCursor, in.All && len(out.Items) >= in.Limit, nil
	})
	out.NextCursor = next
	for i := range out.Items {
		out.Items[i].Cause = scopeFrom(ctx).hideDestination(out.Items[i].Cause)
	}
	slices.SortStableFunc(out.Items, func(a, b client.Connection) int { return b.Last.Compare(a.Last) })
	if !in.All && len(out.Items) > in.Limit {
		out.Items, out.More = out.Items[:in.Limit], true
	}
	return list(index, out), err
}

// namedDestination matches the end of the texts with which package evict sends a device elsewhere.
var namedDestination = regexp.MustCompile(` to (?:the node .+ of )?the cluster ([a-z0-9-]+).*`)

// hideDestination removes a foreign cluster from the reason why a session ended.
func (s scope) hideDestination(text string) string {
	if m := namedDestination.FindStringSubmatch(text); m != nil && !s.allows(m[1]) {
		return namedDestination.ReplaceAllString(text, " to another cluster")
	}
	return text
}

// listEarlyRefusals returns how one of the caller's devices was refused before a cluster was chosen, as by a block.
// Anybody may have used its key, so names and addresses are neither shown nor searched.
func (a *API) listEarlyRefusals(ctx context.Context, q listConnectionsInput) []client.Connection {
	items := []client.Connection{}
	d, _ := a.tables.Device(fsm.DeviceKey(q.Device))
	plain := ConnectionParams{Device: q.Device, Event: q.Event, Reason: q.Reason, Since: q.Since}
	if q.ConnectionParams != plain || q.Cursor != "" || !scopeFrom(ctx).ownsWholeKey(a.tables.Topology(), d) {
		return items
	}
	all, err := a.listConnections(ctx, &listConnectionsInput{ConnectionParams: plain, Limit: maxFound})
	if err != nil {
		return items // the main list reports the same invalid parameter
	}
	for _, c := range all.Body.Items {
		if c.Event == "refused" && c.Cluster == "" && c.Key == q.Device {
			items = append(items, client.Connection{
				Event: c.Event, Reason: c.Reason, Cause: c.Cause, Count: c.Count, First: c.First, Last: c.Last, Key: c.Key,
				Gateway: c.Gateway, GatewayName: c.GatewayName,
			})
		}
	}
	return items
}
