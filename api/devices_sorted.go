package api

import (
	"cmp"
	"context"
	"encoding/base64"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
)

// maxSortedLists is how many sorted pages a gateway makes at once. Each reads all records, which keeps a core busy.
const maxSortedLists = 2

// ConnectedDevices is a SessionActivity that also lists the connected devices.
type ConnectedDevices interface {
	// ListConnected returns within seconds, whatever the gateways do.
	ListConnected(ctx context.Context, q KeyQuery) KeyPage
}

// KeyQuery chooses a sorted page of device records.
type KeyQuery struct {
	Filter fsm.DeviceFilter // without cluster and node, which depend on what the caller may see
	Place  fsm.Place        // a zero field selects all
	Range  fsm.KeyRange
	Scope  []fsm.ClusterName // the clusters that the caller may see; nil for all
}

// Allows reports whether the caller may see a cluster.
func (q *KeyQuery) Allows(topo *fsm.Topology, id fsm.ClusterID) bool {
	return scope(q.Scope).allowsID(topo, id)
}

// Narrow changes a record to what the caller may see of it, and reports whether that is at the place of the query.
func (q *KeyQuery) Narrow(topo *fsm.Topology, d *fsm.Device) bool {
	visible := true
	if q.Scope != nil {
		*d, visible = scope(q.Scope).narrowDevice(topo, *d)
	}
	return visible && (q.Place.Cluster == 0 || q.Place.Cluster == d.Cluster) &&
		(q.Place.Node == 0 || q.Place.Node == cmp.Or(d.Pin, d.Binding))
}

// KeyPage is the answer to a KeyQuery.
type KeyPage struct {
	Keys    []fsm.DeviceKey
	More    bool
	Total   int
	Missing []string // ids of gateways
}

func (a *API) listSortedDevices(ctx context.Context, q KeyQuery, connected bool) (*answer[client.DevicePage], error) {
	index := a.tables.Index()
	page, err := a.findSortedKeys(ctx, q, connected)
	if err != nil {
		return nil, err
	}
	topo, out := a.tables.Topology(), client.DevicePage{Items: []client.Device{}, Total: &page.Total, Missing: page.Missing}
	for _, key := range page.Keys {
		if d, ok := a.tables.Device(key); ok && q.Narrow(topo, &d) { // it may have changed meanwhile
			out.Items = append(out.Items, deviceJSON(topo, d))
		}
	}
	if page.More {
		out.NextCursor = base64.RawURLEncoding.EncodeToString([]byte(page.Keys[len(page.Keys)-1]))
	} else if q.Range.After == "" {
		page.Total = len(out.Items)
	}
	return list(index, out), nil
}

func (a *API) findSortedKeys(ctx context.Context, q KeyQuery, connected bool) (page KeyPage, err error) {
	select {
	case a.sortedLists <- struct{}{}:
		defer func() { <-a.sortedLists }()
	case <-ctx.Done():
		return page, ctx.Err()
	}
	if connected {
		fleet, ok := a.opts.Activity.(ConnectedDevices)
		if !ok {
			return page, ErrUnreachable
		}
		return fleet.ListConnected(ctx, q), nil
	}
	topo, sorter := a.tables.Topology(), fsm.KeySorter{KeyRange: q.Range}
	err = a.tables.EachMatch(ctx, q.Filter, func(d fsm.Device) {
		if q.Narrow(topo, &d) {
			page.Total++
			sorter.Add(d.Key)
		}
	})
	page.Keys, page.More = sorter.Page()
	return page, err
}
