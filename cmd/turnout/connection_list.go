package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/turnout-mqtt/turnout/api/client"
)

// listConnections returns the newest entries, as many as the flags ask for. Beyond one answer it fetches them all.
func listConnections(
	ctx context.Context, cl *client.Client, q client.ConnectionQuery, limits *limitFlags,
) (client.ConnectionList, error) {
	q.Limit = mostConnections(limits)
	newest, err := cl.Connections(ctx, q)
	if err != nil || !newest.More || len(newest.Items) == limits.most() {
		return newest, err
	}
	all := client.ConnectionList{Items: []client.Connection{}}
	for q.All = true; ; {
		page, err := cl.Connections(ctx, q)
		if isRequestTooNew(err) {
			return newest, nil
		}
		if err != nil {
			return all, err
		}
		all.Items, all.Missing = append(all.Items, page.Items...), append(all.Missing, page.Missing...)
		all.More, all.Partial = all.More || page.More, all.Partial || page.Partial
		if page.NextCursor == "" {
			break
		}
		if page.NextCursor == q.Cursor {
			return all, errors.New("list connections: the gateway returned the same page again")
		}
		q.Cursor = page.NextCursor
	}
	all.Missing = slices.Compact(slices.Sorted(slices.Values(all.Missing)))
	slices.SortStableFunc(all.Items, func(x, y client.Connection) int { return y.Last.Compare(x.Last) })
	if most := limits.most(); most > 0 && len(all.Items) > most {
		all.Items, all.More = all.Items[:most], true
	}
	return all, nil
}

// isRequestTooNew reports whether err is how an older gateway refuses a parameter that it does not know.
func isRequestTooNew(err error) bool {
	p, ok := errors.AsType[*client.Problem](err)
	return ok && (p.Status == http.StatusBadRequest || p.Status == http.StatusUnprocessableEntity)
}

// noteMoreConnections says why a list of listConnections is cut.
func (a *app) noteMoreConnections(verb, things string, limits *limitFlags) {
	if !limits.all {
		a.moreMatch(verb, things)
		return
	}
	fmt.Fprintf(a.stderr, "turnout: %s: more %s match, but gateways of an older release list only 1000\n", verb, things)
}
