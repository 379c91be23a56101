package fleet

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

// A device in a reconnect loop seldom has a session, so this ranking reads the connection log at both ends of the window.

// maxConnectRankings bounds the memory: each measurement keeps a row for each device of the connection log.
const maxConnectRankings = 2

var connectsCall = rpc.Method[rankRequest, connectsReply]{Name: "connects-rank"}

type connectsReply struct {
	Top      []connector `cbor:"1,keyasint,omitempty"`
	Devices  int         `cbor:"2,keyasint,omitempty"`
	Connects int64       `cbor:"3,keyasint,omitempty"`
}

// connector is a device with its accepted and refused connects. The other fields describe the last one.
type connector struct {
	Hash     uint64         `cbor:"1,keyasint"` // connlog.Entry.DeviceHash
	Connects int64          `cbor:"2,keyasint"`
	Refused  int64          `cbor:"3,keyasint,omitempty"`
	Key      []byte         `cbor:"4,keyasint,omitempty"`
	ClientID []byte         `cbor:"5,keyasint,omitempty"`
	Cluster  string         `cbor:"6,keyasint,omitempty"`
	Remote   netip.AddrPort `cbor:"7,keyasint"`
	Last     int64          `cbor:"8,keyasint"` // Unix time in milliseconds
}

// connectors are by their Hash.
type connectors map[uint64]connector

func (all connectors) addCounts(c connector) {
	older := all[c.Hash]
	if older.Last > c.Last {
		older, c = c, older
	}
	c.Connects, c.Refused = c.Connects+older.Connects, c.Refused+older.Refused
	all[c.Hash] = c
}

func (all connectors) listBusiest(limit int) []connector {
	return slices.SortedFunc(maps.Values(all), func(a, b connector) int {
		return cmp.Or(cmp.Compare(b.Connects, a.Connects), slices.Compare(a.Key, b.Key), cmp.Compare(a.Hash, b.Hash))
	})[:min(len(all), limit)]
}

// readConnects adds the counts of the connection log to all, or with the sign -1 subtracts them.
func (f *Fleet) readConnects(all connectors, r *rankRequest, sign int64) {
	var filter connlog.Filter
	cluster := f.tables.Topology().ClusterByID(r.Cluster)
	if cluster != nil {
		filter.Cluster = string(cluster.Name)
	} else if r.Cluster != 0 {
		return
	}
	node := api.NodeRef(cluster, r.Node)
	f.entrance.Connections().Each(filter, func(e *connlog.Entry) {
		if e.Event == connlog.Ended || node != nil && e.Node != node.Name {
			return
		}
		c := connector{
			Hash: e.DeviceHash(), Connects: sign * int64(e.Count), Key: []byte(e.Key), ClientID: []byte(e.ClientID),
			Cluster: e.Cluster, Remote: e.Source, Last: e.Last.UnixMilli(),
		}
		if e.Event == connlog.Refused {
			c.Refused = c.Connects
		}
		all.addCounts(c)
	})
}

func (f *Fleet) answerConnects(ctx context.Context, r rankRequest) (out connectsReply, _ error) {
	if f.entrance.Connections() == nil {
		return out, errors.New("the connection log is off")
	}
	select {
	case f.connectRankings <- struct{}{}:
		defer func() { <-f.connectRankings }()
	case <-ctx.Done():
		return out, ctx.Err()
	}
	all := connectors{}
	if r.Window > 0 {
		windowEnd := time.After(r.Window)
		f.readConnects(all, &r, -1)
		select {
		case <-windowEnd:
		case <-ctx.Done():
			return out, ctx.Err()
		}
	}
	f.readConnects(all, &r, 1)
	if f.handOver.Load().Split() { // devices connect to the next process now
		return out, newUpgradingError()
	}
	maps.DeleteFunc(all, func(_ uint64, c connector) bool { return c.Connects <= 0 }) // the log may have forgotten some
	for _, c := range all {
		out.Connects += c.Connects
	}
	// A load balancer spreads the connects of a device over the gateways, so each sends more than the ranking shows.
	out.Top, out.Devices = all.listBusiest(maxPage), len(all)
	return out, nil
}

func (f *Fleet) rankConnects(ctx context.Context, out *client.SessionRanking, ids []fsm.GatewayID, r rankRequest) {
	all, seconds := connectors{}, cmp.Or(r.Window.Seconds(), 1)
	for _, a := range connectsCall.WithTimeout(r.Window+rpc.QueryTimeout).AskEach(ctx, &f.gateways, ids, r) {
		if a.Err != nil {
			noteUnranked(out, a.Gateway, a.Err)
			continue
		}
		out.Sessions += a.Reply.Devices - len(a.Reply.Top)
		out.Traffic += float64(a.Reply.Connects) / seconds
		for _, c := range a.Reply.Top {
			all.addCounts(c)
		}
	}
	out.Sessions += len(all)
	for _, c := range all.listBusiest(r.Limit) {
		s := client.Session{Key: string(c.Key), ClientID: string(c.ClientID), Cluster: c.Cluster, Since: time.UnixMilli(c.Last).UTC()}
		if c.Remote.IsValid() {
			s.Remote = c.Remote.String()
		}
		out.Items = append(out.Items, client.RankedSession{
			Session: s, Traffic: float64(c.Connects) / seconds, Refused: float64(max(c.Refused, 0)) / seconds,
		})
	}
}
