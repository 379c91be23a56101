package charts

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/turnout-mqtt/turnout/node/internal/rpc"
	"github.com/turnout-mqtt/turnout/node/series"
)

// peaksTimeout is short, because the chart waits for the peaks before it asks for its values.
const peaksTimeout = time.Second

var peaksCall = rpc.Method[seriesRequest, peaksReply]{Name: "series-peaks"}

// peaksReply has the most sessions that each cluster had on one gateway during the steps of a seriesRequest.
type peaksReply struct {
	Clusters []clusterPeak `cbor:"1,keyasint,omitempty"` // the rpc.MaxItems largest
}

type clusterPeak struct {
	Name     string `cbor:"1,keyasint"`
	Sessions int    `cbor:"2,keyasint"`
}

func (c *Charts) answerPeaks(_ context.Context, r seriesRequest) (peaksReply, error) {
	isSessions := func(k series.Key) bool { return k.Name == seriesSessions }
	_, rows := c.History.Read(time.Duration(r.Step)*time.Second, r.From, r.To, isSessions)
	peaks := make([]clusterPeak, len(rows))
	for i, row := range rows {
		peaks[i].Name = row.Label
		for _, v := range row.Values {
			if v > float32(peaks[i].Sessions) { // false for a gap
				peaks[i].Sessions = int(v)
			}
		}
	}
	slices.SortFunc(peaks, func(a, b clusterPeak) int { return cmp.Compare(b.Sessions, a.Sessions) })
	return peaksReply{peaks[:min(len(peaks), rpc.MaxItems)]}, nil
}

// findLargestClusters returns the clusters that get a series of their own, which must be the same for all gateways.
// The peak of sessions decides, so a large cluster stays in the chart when it loses its devices. Recorded devices
// break ties, also where older gateways report no peaks.
func (c *Charts) findLargestClusters(ctx context.Context, r seriesRequest, limit int) (names []string) {
	recorded, peaks := map[string]int{}, map[string]int{}
	for _, cluster := range c.gateways.Tables.Topology().Clusters {
		names = append(names, string(cluster.Name))
		recorded[string(cluster.Name)] = c.gateways.Tables.DevicesIn(cluster.ID)
	}
	if len(names) <= limit {
		return names
	}
	ctx, cancel := context.WithTimeout(ctx, peaksTimeout)
	defer cancel()
	answers, _ := peaksCall.AskAll(ctx, c.gateways, r)
	for _, a := range answers {
		for _, peak := range a.Reply.Clusters {
			peaks[peak.Name] += peak.Sessions
		}
	}
	slices.SortFunc(names, func(a, b string) int {
		return cmp.Or(cmp.Compare(peaks[b], peaks[a]), cmp.Compare(recorded[b], recorded[a]), cmp.Compare(a, b))
	})
	return names[:limit]
}
