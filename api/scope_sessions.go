package api

import (
	"context"
	"errors"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// maxPresenceSearches bounds the searches for single keys that one request runs at a time.
const maxPresenceSearches = 32

func (s scope) hidesSession(session client.Session) bool { return !s.allows(session.Cluster) }

func addCoverage(sum *client.Coverage, part client.Coverage) {
	sum.Partial = sum.Partial || part.Partial
	sum.Missing = slices.Compact(slices.Sorted(slices.Values(append(sum.Missing, part.Missing...))))
}

// readOwnClusters reads a list cluster by cluster, so that foreign items affect neither pages nor cursors. only may
// name one cluster. read returns the cursor within its cluster, and whether the page is full. The cursor of the
// whole list is "cluster:cursor".
func (a *API) readOwnClusters(
	ctx context.Context, only, cursor string, read func(cluster, cursor string) (next string, full bool, err error),
) (next string, err error) {
	if p := checkClusterParam(ctx, only); p != nil {
		return "", p
	}
	first, inner, ok := strings.Cut(cursor, ":")
	if cursor != "" && (!ok || !scopeFrom(ctx).allows(first)) {
		return "", unprocessable("query.cursor", "must be the next_cursor of a page")
	}
	full := false
	for _, c := range a.tables.Topology().Clusters { // sorted by name
		name := string(c.Name)
		switch {
		case !scopeFrom(ctx).allows(name), name < first, only != "" && name != only:
			continue
		case full:
			return name + ":", nil
		case name != first:
			inner = ""
		}
		if next, full, err = read(name, inner); err != nil || next != "" {
			return name + ":" + next, err
		}
	}
	return "", nil
}

func (a *API) listOwnSessions(ctx context.Context, in *listSessionsInput) (*answer[client.SessionPage], error) {
	if in.Cluster == "" && in.Node != "" {
		return nil, unprocessable("query.node", "needs cluster")
	}
	index, out := a.tables.Index(), client.SessionPage{Items: []client.Session{}}
	next, err := a.readOwnClusters(ctx, in.Cluster, in.Cursor, func(cluster, cursor string) (string, bool, error) {
		q := *in
		q.Cluster, q.Cursor, q.Limit = cluster, cursor, in.Limit-len(out.Items)
		part, err := a.listSessions(ctx, &q)
		if err != nil {
			return "", false, err
		}
		out.Items = append(out.Items, part.Body.Items...)
		addCoverage(&out.Coverage, part.Body.Coverage)
		return part.Body.NextCursor, len(out.Items) >= in.Limit, nil
	})
	out.NextCursor = next
	return list(index, out), err
}

func (a *API) findOwnSessions(ctx context.Context, in *DevicePath) (*answer[client.SessionPage], error) {
	out, err := a.findSession(ctx, in)
	if err != nil {
		return nil, err
	}
	if out.Body.NextCursor != "" { // foreign sessions may have filled the page
		return a.listOwnSessions(ctx, &listSessionsInput{Device: in.Key, Limit: maxFound})
	}
	out.Body.Items = slices.DeleteFunc(out.Body.Items, scopeFrom(ctx).hidesSession)
	return out, nil
}

// closeOwnSessions closes by ID, because an order for the key would reach other tenants.
func (a *API) closeOwnSessions(ctx context.Context, in *closeDeviceSessionInput) (*answer[client.ClosedSessions], error) {
	if err := a.checkDeviceRole(ctx, in.Key, scopeFrom(ctx)); err != nil {
		return nil, err
	}
	found, err := a.findOwnSessions(ctx, &in.DevicePath)
	if err != nil {
		return nil, err
	}
	out := client.ClosedSessions{More: found.Body.NextCursor != "", Coverage: found.Body.Coverage}
	defer func() { infoFrom(ctx).closed = out.Closed }()
	for _, session := range found.Body.Items {
		switch one, err := a.closeSessions(ctx, CloseSessions{ID: session.ID}, in.Mode); {
		case err == nil:
			out.Closed += one.Body.Closed
		case errors.Is(err, ErrUnreachable):
			addCoverage(&out.Coverage, client.Coverage{Partial: true, Missing: []string{session.Gateway}})
		case fsm.CodeOf(err) != fsm.CodeNotFound: // otherwise the session has just ended
			return nil, err
		}
	}
	return list(found.Index, out), nil
}

func (a *API) findOwnPresence(ctx context.Context, in *findPresenceInput) (*answer[client.PresenceList], error) {
	out, err := a.findPresence(ctx, in)
	if err != nil {
		return nil, err
	}
	var searches errgroup.Group
	searches.SetLimit(maxPresenceSearches)
	for i := range out.Body.Items {
		p := &out.Body.Items[i]
		if p.State != client.PresenceConnected || scopeFrom(ctx).allows(p.Cluster) {
			continue
		}
		*p = client.DevicePresence{Key: p.Key, State: client.PresenceOffline}
		searches.Go(func() error { // the key's newest session is foreign, but an older one may not be
			switch found, err := a.findOwnSessions(ctx, &DevicePath{Key: p.Key}); {
			case err != nil:
				return err
			case len(found.Body.Items) > 0:
				p.State, p.Cluster, p.Node = client.PresenceConnected, found.Body.Items[0].Cluster, found.Body.Items[0].Node
			case found.Body.Partial:
				p.State = client.PresenceUnknown
			}
			return nil
		})
	}
	return out, searches.Wait()
}
