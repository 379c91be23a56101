// Package charts answers the admin API's questions for the recent history of key figures. Each gateway keeps its own
// figures in a series.History. This package asks all gateways for them, and adds them up step by step (merge.go).
package charts

import (
	"cmp"
	"context"
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/api/client"
	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/series"
)

// Limits of an answer about key figures.
const (
	maxSeriesClusters = 50      // with a series of their own
	maxSeriesRows     = 150     // of one gateway; with the steps of a day they take 860 KB of the 1 MiB that an answer may have
	maxSeriesValues   = 2 << 20 // of all gateways
	clockSlack        = 3       // steps by which gateways may be behind the others and still count in the last steps
)

var seriesCall = rpc.Method[seriesRequest, seriesReply]{Name: "series"}

// seriesRequest asks a gateway for the steps From to To, both included.
type seriesRequest struct {
	Step     int      `cbor:"1,keyasint"` // seconds
	From     int64    `cbor:"2,keyasint"`
	To       int64    `cbor:"3,keyasint"`
	Names    []string `cbor:"4,keyasint,omitempty"` // empty for all
	Clusters []string `cbor:"5,keyasint,omitempty"` // with a series of their own; the others are added up
}

type seriesReply struct {
	Applied []byte      `cbor:"1,keyasint,omitempty"` // uint64 for each step, big-endian
	Rows    []seriesRow `cbor:"2,keyasint,omitempty"`
	Cut     bool        `cbor:"3,keyasint,omitempty"` // some rows did not fit into the answer
}

type seriesRow struct {
	Name   string `cbor:"1,keyasint"`
	Label  string `cbor:"2,keyasint,omitempty"`
	Values []byte `cbor:"3,keyasint"` // float32 for each step, big-endian
}

// Charts implements api.Series.
type Charts struct {
	History  *series.History // of this gateway; the caller runs it
	gateways *rpc.Gateways
}

// New returns Charts with an empty history.
func New(g *rpc.Gateways) *Charts { return &Charts{series.New(), g} }

// Serve adds the calls that Charts answers.
func (c *Charts) Serve(mux rpc.Mux) {
	seriesCall.Serve(mux, c.answerSeries)
	peaksCall.Serve(mux, c.answerPeaks)
}

func (c *Charts) answerSeries(_ context.Context, r seriesRequest) (out seriesReply, _ error) {
	applied, rows := c.History.Read(time.Duration(r.Step)*time.Second, r.From, r.To, func(k series.Key) bool {
		return len(r.Names) == 0 || slices.Contains(r.Names, k.Name)
	})
	for _, index := range applied {
		out.Applied = binary.BigEndian.AppendUint64(out.Applied, index)
	}
	var others []float32 // sessions of the other clusters
	for _, row := range rows {
		if row.Name == seriesSessions && !slices.Contains(r.Clusters, row.Label) {
			if others == nil {
				others = make([]float32, len(row.Values))
			}
			for i, v := range row.Values {
				others[i] += v
			}
			continue
		}
		if out.Cut = len(out.Rows) == maxSeriesRows-1; !out.Cut {
			out.Rows = append(out.Rows, seriesRow{row.Name, row.Label, packed(row.Values)})
		}
	}
	if slices.ContainsFunc(others, func(v float32) bool { return v > 0 }) {
		out.Rows = append(out.Rows, seriesRow{Name: seriesSessions, Values: packed(others)})
	}
	return out, nil
}

func packed(values []float32) []byte {
	b := make([]byte, 0, 4*len(values))
	for _, v := range values {
		b = binary.BigEndian.AppendUint32(b, math.Float32bits(v))
	}
	return b
}

// ListSeries implements api.Series.
func (c *Charts) ListSeries(ctx context.Context, q client.SeriesQuery) (client.SeriesList, error) {
	step := int64(q.Step / time.Second)
	now, count := time.Now().Unix()/step, int(int64(q.Since/time.Second)/step)
	// One step more, because another gateway's clock may be ahead; and some before, because the last steps may be left out.
	request := seriesRequest{Step: int(step), From: now - int64(count) - clockSlack, To: now + 1, Names: q.Names}
	if len(q.Names) == 0 || slices.Contains(q.Names, seriesSessions) {
		request.Clusters = c.findLargestClusters(ctx, request, cmp.Or(q.Clusters, maxSeriesClusters))
	}
	answers, missing := seriesCall.AskAll(ctx, c.gateways, request)
	var pasts []*past
	for _, a := range answers {
		if a.Reply.Cut {
			missing = append(missing, a.Gateway)
		}
		pasts = append(pasts, newPast(a.Gateway, &a.Reply, int(request.To-request.From)+1))
	}
	end := lastStep(pasts)
	if end < 0 {
		end = int(now - request.From)
	}
	begin := max(0, end+1-count)
	for _, p := range pasts {
		p.cut(begin, end+1)
	}
	addLag(pasts)
	out := client.SeriesList{
		Start: time.Unix((request.From+int64(begin)-1)*step, 0).UTC(), StepSeconds: int(step), Items: []client.Series{}, Coverage: rpc.Coverage(missing),
	}
	if !q.ByGateway {
		out.Items = describe(merge(pasts), &q)
		return out, nil
	}
	values, topo := 0, c.gateways.Tables.Topology()
	for _, p := range pasts {
		items := describe(p.rows, &q)
		if values += len(items) * count; values > maxSeriesValues {
			return client.SeriesList{}, fsm.NewError(fsm.CodeInvalid, "series", "the answer would be too large; ask for fewer series or a shorter time")
		}
		for i := range items {
			items[i].Gateway = string(p.gateway)
			if g, ok := topo.Gateway(p.gateway); ok {
				items[i].GatewayName = g.Name
			}
		}
		out.Items = append(out.Items, items...)
	}
	slices.SortStableFunc(out.Items, func(a, b client.Series) int { return cmp.Compare(seriesOrder(a.Name), seriesOrder(b.Name)) })
	return out, nil
}
