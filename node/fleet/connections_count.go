package fleet

import (
	"cmp"
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

const hashBytes = 8

// scanGroups returns a page of groups with their devices. A group may continue on the next page.
func scanGroups(log *connlog.Log, f connlog.Filter, from uint64, value func(*connlog.Entry) string) connectionsReply {
	const groupBytes = 32 // beside its value and its devices
	var groups []group
	index, size := map[string]int{}, 0
	next := log.Scan(f, from, func(e *connlog.Entry) bool {
		v := value(e)
		if _, ok := index[v]; !ok {
			index[v], groups = len(groups), append(groups, group{Value: []byte(v)})
			size += groupBytes + len(v)
		}
		g := &groups[index[v]]
		g.Count, g.Last = g.Count+uint64(e.Count), max(g.Last, e.Last.UnixMilli())
		g.Hashes = binary.BigEndian.AppendUint64(g.Hashes, e.DeviceHash())
		size += hashBytes
		return size > maxPageBytes
	})
	return connectionsReply{Next: next, Chunks: slices.Collect(slices.Chunk(groups, maxPage))}
}

// groupSums adds up the groups of all gateways.
type groupSums struct {
	mu          sync.Mutex
	byValue     map[string]*groupSum
	approximate bool
}

type groupSum struct {
	client.ConnectionGroup
	hashes []uint64
}

func (s *groupSums) addReply(reply *connectionsReply) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.approximate = s.approximate || len(reply.Groups) > 0 // an older release counts its devices without naming them
	for _, g := range append(slices.Concat(reply.Chunks...), reply.Groups...) {
		sum := s.byValue[string(g.Value)]
		if sum == nil {
			sum = &groupSum{ConnectionGroup: client.ConnectionGroup{Value: string(g.Value)}}
			s.byValue[sum.Value] = sum
		}
		sum.Count += g.Count
		sum.Devices += g.Devices
		for b := g.Hashes; len(b) >= hashBytes; b = b[hashBytes:] {
			sum.hashes = append(sum.hashes, binary.BigEndian.Uint64(b))
		}
		if last := time.UnixMilli(g.Last).UTC(); last.After(sum.Last) {
			sum.Last = last
		}
	}
}

// CountConnections implements api.ConnectionLog. A device counts once in a group, however many gateways it tried.
func (f *Fleet) CountConnections(ctx context.Context, q api.ConnectionQuery, by string) client.ConnectionCounts {
	ctx, cancel := context.WithTimeout(ctx, rpc.QueryTimeout)
	defer cancel()
	sums := groupSums{byValue: map[string]*groupSum{}}
	missing := rpc.Each(ctx, f.gateways.Roster(), func(ctx context.Context, id fsm.GatewayID) error {
		request := newConnectionsRequest(&q)
		request.By, request.Scan = by, true
		for {
			reply, err := connectionsCall.Ask(ctx, &f.gateways, id, request)
			if err != nil {
				return err
			}
			if sums.addReply(&reply); reply.Next <= request.From {
				return nil
			}
			request.From = reply.Next
		}
	})
	out := client.ConnectionCounts{
		By: by, Groups: []client.ConnectionGroup{}, Approximate: sums.approximate, Coverage: rpc.Coverage(missing),
	}
	for _, sum := range sums.byValue {
		slices.Sort(sum.hashes)
		sum.Devices += len(slices.Compact(sum.hashes))
		out.Groups = append(out.Groups, sum.ConnectionGroup)
	}
	slices.SortFunc(out.Groups, func(a, b client.ConnectionGroup) int {
		return cmp.Or(cmp.Compare(b.Count, a.Count), cmp.Compare(a.Value, b.Value))
	})
	if len(out.Groups) > q.Limit && !q.All {
		out.Groups, out.More = out.Groups[:q.Limit], true
	}
	return out
}
