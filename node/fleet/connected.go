package fleet

import (
	"context"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/locator"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/proxy"
)

var connectedCall = rpc.Method[connectedRequest, connectedReply]{Name: "devices-connected"}

// connectedRequest is an api.KeyQuery as gateways send it to each other.
type connectedRequest struct {
	Range    fsm.KeyRange      `cbor:"1,keyasint"`
	Prefix   []byte            `cbor:"2,keyasint,omitempty"`
	Contains []byte            `cbor:"3,keyasint,omitempty"`
	Cluster  fsm.ClusterID     `cbor:"4,keyasint,omitempty"`
	Node     fsm.NodeID        `cbor:"5,keyasint,omitempty"`
	Blocked  *bool             `cbor:"6,keyasint"`
	Scope    []fsm.ClusterName `cbor:"7,keyasint,omitempty"`
}

type connectedReply struct {
	Keys  []fsm.DeviceKey `cbor:"1,keyasint,omitempty"`
	More  bool            `cbor:"2,keyasint,omitempty"`
	Total int             `cbor:"3,keyasint,omitempty"`
}

// ListConnected implements api.ConnectedDevices. Each gateway sends its own page, and the fleet's page is among these.
func (f *Fleet) ListConnected(ctx context.Context, q api.KeyQuery) api.KeyPage {
	answers, missing := connectedCall.WithTimeout(rpc.QueryTimeout).AskAll(ctx, &f.gateways, connectedRequest{
		Range: q.Range, Prefix: []byte(q.Filter.Prefix), Contains: []byte(q.Filter.Contains),
		Cluster: q.Place.Cluster, Node: q.Place.Node, Blocked: q.Filter.Blocked, Scope: q.Scope,
	})
	sorter, total, more := fsm.KeySorter{KeyRange: q.Range}, 0, false
	for _, a := range answers {
		total, more = total+a.Reply.Total, more || a.Reply.More
		for _, key := range a.Reply.Keys {
			sorter.Add(key)
		}
	}
	keys, cut := sorter.Page()
	return api.KeyPage{Keys: keys, More: more || cut, Total: total, Missing: rpc.Coverage(missing).Missing}
}

func (f *Fleet) answerConnected(ctx context.Context, r connectedRequest) (out connectedReply, _ error) {
	q := api.KeyQuery{Scope: r.Scope, Place: fsm.Place{Cluster: r.Cluster, Node: r.Node}, Filter: fsm.DeviceFilter{
		Prefix: fsm.DeviceKey(r.Prefix), Contains: fsm.DeviceKey(r.Contains), Blocked: r.Blocked,
	}}
	r.Range.Limit = min(max(r.Range.Limit, 1), maxPage)
	topo, sorter := f.tables.Topology(), fsm.KeySorter{KeyRange: r.Range}
	for after := uint64(0); ctx.Err() == nil; {
		page, next := f.entrance.ListSessions(proxy.SessionFilter{}, after, scanStep)
		for i := range page {
			s := &page[i]
			d, ok := f.tables.Match(s.Key, q.Filter)
			if ok && q.Scope == nil { // the list shows the first tenant of a key
				ok = locator.IsRecordedDevice(f.tables, s.Key, s.Tenant, s.Node)
			}
			if ok && q.Narrow(topo, &d) && q.Allows(topo, s.Cluster) {
				sorter.Add(s.Key)
				if f.isFirstOfKey(s) {
					out.Total++
				}
			}
		}
		if after = next; next == 0 {
			break
		}
	}
	if f.handOver.Load().Split() { // sessions left this process meanwhile
		return out, newUpgradingError()
	}
	out.Keys, out.More = sorter.Page()
	return out, ctx.Err()
}

// isFirstOfKey lets clients that share a key count as one device, without a set of all keys.
func (f *Fleet) isFirstOfKey(s *proxy.SessionInfo) bool {
	if s.ClientID == string(s.Key) {
		return true
	}
	first, _ := f.entrance.ListSessions(proxy.SessionFilter{Key: s.Key, Cluster: s.Cluster}, 0, 1)
	return len(first) > 0 && first[0].ID == s.ID
}
