package fleet

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/api"
	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/peer"
	"github.com/turnout-mqtt/turnout/node/traffic"
	"github.com/turnout-mqtt/turnout/proxy"
)

var rankCall = rpc.Method[rankRequest, rankReply]{Name: "sessions-rank"}

type rankRequest struct {
	Cluster  fsm.ClusterID     `cbor:"1,keyasint,omitempty"`
	Node     fsm.NodeID        `cbor:"2,keyasint,omitempty"`
	By       traffic.Direction `cbor:"3,keyasint,omitempty"`
	Window   time.Duration     `cbor:"4,keyasint,omitempty"`
	Limit    int               `cbor:"5,keyasint"`
	Messages bool              `cbor:"6,keyasint,omitempty"`
}

// rankReply is a traffic.Ranking as gateways send it to each other.
type rankReply struct {
	Epoch    uint32          `cbor:"1,keyasint"`
	Top      []rankedSession `cbor:"2,keyasint,omitempty"`
	Sessions int             `cbor:"3,keyasint,omitempty"`
	Bytes    uint64          `cbor:"4,keyasint,omitempty"`
	Elapsed  time.Duration   `cbor:"5,keyasint,omitempty"`
	Cut      bool            `cbor:"6,keyasint,omitempty"` // the end of Top did not fit into the answer
	Messages bool            `cbor:"7,keyasint,omitempty"` // as asked; older releases always count bytes
}

type rankedSession struct {
	Session    session `cbor:"1,keyasint"`
	FromDevice uint64  `cbor:"2,keyasint,omitempty"` // in the window
	ToDevice   uint64  `cbor:"3,keyasint,omitempty"`
}

func (f *Fleet) answerRank(ctx context.Context, r rankRequest) (rankReply, error) {
	if f.meter == nil {
		return rankReply{}, fsm.ErrUnsupported
	}
	ranking, err := f.meter.Rank(ctx, traffic.Query{
		Place: proxy.Place{Cluster: r.Cluster, Node: r.Node}, By: r.By, Window: r.Window,
		Limit: min(max(r.Limit, 1), maxPage), Messages: r.Messages,
	})
	out := rankReply{Epoch: f.epoch, Sessions: ranking.Sessions, Bytes: ranking.Bytes, Elapsed: ranking.Elapsed}
	out.Messages = r.Messages
	size := 64 // for the rest of the reply
	for _, top := range ranking.Top {
		page, _ := f.entrance.ListSessions(proxy.SessionFilter{}, top.ID-1, 1)
		if len(page) == 0 || page[0].ID != top.ID { // the session has just ended
			continue
		}
		s := newSession(&page[0])
		if size += 32 + s.size(); size > peer.MaxCallReply { // 32 bytes are for its traffic
			out.Cut = true
			break
		}
		out.Top = append(out.Top, rankedSession{s, top.FromDevice, top.ToDevice})
	}
	if f.handOver.Load().Split() { // sessions left this process during the window
		return rankReply{}, newUpgradingError()
	}
	return out, err
}

// RankSessions implements api.SessionActivity. Each gateway sends its own q.Limit busiest sessions, and the fleet's
// busiest are among these. It asks all gateways at once, so that they measure the same seconds.
func (f *Fleet) RankSessions(ctx context.Context, q api.RankingQuery) client.SessionRanking {
	directions := map[string]traffic.Direction{"from_device": traffic.FromDevice, "to_device": traffic.ToDevice}
	request := rankRequest{Cluster: q.Cluster, Node: q.Node, By: directions[q.By], Window: q.Window, Limit: q.Limit}
	ids := f.gateways.Roster()
	if q.Gateway != "" {
		ids = []fsm.GatewayID{q.Gateway}
	}
	out := client.SessionRanking{Items: []client.RankedSession{}, WindowSeconds: q.Window.Seconds()}
	if q.Count == "connects" {
		f.rankConnects(ctx, &out, ids, request)
		return out
	}
	request.Messages = q.Count == "messages"
	for _, a := range rankCall.WithTimeout(q.Window+rpc.QueryTimeout).AskEach(ctx, &f.gateways, ids, request) {
		if a.Err == nil && a.Reply.Messages != request.Messages {
			a.Err = fsm.ErrUnsupported
		}
		if a.Err == nil {
			f.mergeRanking(&out, a.Gateway, &request, &a.Reply)
		}
		if a.Err != nil || a.Reply.Cut {
			noteUnranked(&out, a.Gateway, a.Err)
		}
	}
	return out
}

func noteUnranked(out *client.SessionRanking, id fsm.GatewayID, err error) {
	out.Partial, out.Missing = true, append(out.Missing, string(id))
	if errors.Is(err, fsm.ErrUnsupported) {
		out.Outdated = append(out.Outdated, string(id))
	}
}

// mergeRanking adds the reply of one gateway, and drops the sessions that fall out of the ranking.
func (f *Fleet) mergeRanking(out *client.SessionRanking, id fsm.GatewayID, request *rankRequest, reply *rankReply) {
	topo, seconds := f.tables.Topology(), cmp.Or(reply.Elapsed.Seconds(), 1) // totals stay as they are
	out.Sessions += reply.Sessions
	out.Traffic += float64(reply.Bytes) / seconds
	for _, s := range reply.Top {
		out.Items = append(out.Items, client.RankedSession{
			Session:           s.Session.json(topo, sessionID{id, reply.Epoch, s.Session.ID}),
			Traffic:           float64(request.By.Weigh(s.FromDevice, s.ToDevice)) / seconds,
			TrafficFromDevice: float64(s.FromDevice) / seconds, TrafficToDevice: float64(s.ToDevice) / seconds,
		})
	}
	slices.SortFunc(out.Items, func(a, b client.RankedSession) int {
		return cmp.Or(cmp.Compare(b.Traffic, a.Traffic), cmp.Compare(a.ID, b.ID))
	})
	out.Items = out.Items[:min(len(out.Items), request.Limit)]
}
