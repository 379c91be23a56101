package proxy

import (
	"math"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/relay"
	"github.com/turnout-mqtt/turnout/proxy/session"
)

// Figures are what operators look at first. They come from the counters of the metrics, so the event loops do nothing for them. Counts are since the
// start.
type Figures struct {
	Sessions     map[string]int     // by cluster; "removed" is a cluster that is gone
	Connects     map[string]float64 // by result, without those that never happened
	ConnackTimes []Bucket           // from accept to a successful CONNACK
	Messages     map[string]uint64  // PUBLISH packets by direction: from_device, to_device
	Bytes        map[string]uint64  // by direction
}

// Bucket counts what took at most Max seconds and longer than the bucket before.
type Bucket struct {
	Max   float64 // +Inf in the last one
	Count uint64
}

// Figures reads the counters.
func (g *Gateway) Figures() Figures {
	f := Figures{Sessions: sessionsByName(g.sessions, g.views), Connects: g.metrics.connectsByResult(), ConnackTimes: g.metrics.connackTimes(), Messages: map[string]uint64{}, Bytes: map[string]uint64{}}
	for _, label := range directions() {
		f.Messages[label], f.Bytes[label] = 0, 0
	}
	g.traffic.byID.Range(func(_, tally any) bool {
		for direction, n := range tally.(*relay.Tally).Counts() {
			f.Messages[directions()[direction]] += n.Packets[mqtt.PUBLISH]
			for _, bytes := range n.Bytes {
				f.Bytes[directions()[direction]] += bytes
			}
		}
		return true
	})
	return f
}

// sessionsByName counts the sessions of each cluster.
func sessionsByName(s *session.Table, v *views) map[string]int {
	topo := v.tables.Topology()
	byName := map[string]int{}
	for _, cl := range topo.Clusters {
		byName[string(cl.Name)] = 0
	}
	for place, n := range s.Counts() {
		if cl := topo.ClusterByID(place.Cluster); cl != nil {
			byName[string(cl.Name)] += n
		} else {
			byName[removedCluster] += n
		}
	}
	return byName
}

func (m *Metrics) connectsByResult() map[string]float64 {
	ch := make(chan prometheus.Metric)
	go func() { // it ends when the loop below has read all
		defer close(ch)
		m.connects.Collect(ch)
	}()
	out := map[string]float64{}
	for metric := range ch {
		var d dto.Metric
		if metric.Write(&d) != nil || d.GetCounter().GetValue() == 0 {
			continue
		}
		for _, l := range d.GetLabel() {
			if l.GetName() == "result" {
				out[l.GetValue()] += d.GetCounter().GetValue()
			}
		}
	}
	return out
}

func (m *Metrics) connackTimes() []Bucket {
	var d dto.Metric
	if m.duration.Write(&d) != nil {
		return nil
	}
	var out []Bucket
	before := uint64(0)
	for _, b := range d.GetHistogram().GetBucket() { // each counts those before it too
		out = append(out, Bucket{b.GetUpperBound(), b.GetCumulativeCount() - before})
		before = b.GetCumulativeCount()
	}
	return append(out, Bucket{math.Inf(1), d.GetHistogram().GetSampleCount() - before})
}
