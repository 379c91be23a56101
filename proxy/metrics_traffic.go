package proxy

import (
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/fsm"
	"github.com/turnout-mqtt/turnout/proxy/mqtt"
	"github.com/turnout-mqtt/turnout/proxy/relay"
)

// trafficCounters counts what the relay carries, by cluster.
type trafficCounters struct {
	loops int
	byID  sync.Map // fsm.ClusterID → *relay.Tally
}

// cluster returns the counters of a cluster.
func (t *trafficCounters) cluster(id fsm.ClusterID) *relay.Tally {
	if v, ok := t.byID.Load(id); ok {
		return v.(*relay.Tally)
	}
	v, _ := t.byID.LoadOrStore(id, relay.NewTally(t.loops))
	return v.(*relay.Tally)
}

// trafficCollector reads the counters at each scrape. It adds up the traffic of removed clusters under "removed", so that no counter goes back.
type trafficCollector struct {
	traffic        *trafficCounters
	views          *views
	packets, bytes *prometheus.Desc
}

func newTrafficCollector(t *trafficCounters, v *views) *trafficCollector {
	return &trafficCollector{traffic: t, views: v,
		packets: prometheus.NewDesc("turnout_relayed_packets_total",
			"MQTT packets relayed after CONNACK, by cluster, direction and type; \"removed\" are clusters that are gone.", []string{"cluster", "direction", "type"}, nil),
		bytes: prometheus.NewDesc("turnout_relayed_bytes_total",
			"Bytes relayed after CONNACK, by cluster, direction and type of packet, \"other\" where a stream is not MQTT; \"removed\" are clusters that are gone.", []string{"cluster", "direction", "type"}, nil),
	}
}

// directions are the values of the label direction.
func directions() [2]string {
	return [2]string{relay.FromDevice: "from_device", relay.ToDevice: "to_device"}
}

// Describe implements prometheus.Collector.
func (c *trafficCollector) Describe(ch chan<- *prometheus.Desc) { ch <- c.packets; ch <- c.bytes }

// Collect implements prometheus.Collector.
func (c *trafficCollector) Collect(ch chan<- prometheus.Metric) {
	topo := c.views.tables.Topology()
	sums := map[string]*[2]mqtt.Counts{}
	c.traffic.byID.Range(func(id, v any) bool {
		name := removedCluster
		if cl := topo.ClusterByID(id.(fsm.ClusterID)); cl != nil {
			name = string(cl.Name)
		}
		sum := sums[name]
		if sum == nil {
			sum = &[2]mqtt.Counts{}
			sums[name] = sum
		}
		for direction, n := range v.(*relay.Tally).Counts() {
			sum[direction].Add(&n)
		}
		return true
	})
	for name, sum := range sums {
		for direction, label := range directions() {
			for typ, n := range sum[direction].Bytes {
				if n == 0 {
					continue
				}
				kind := "other"
				if typ > 0 {
					kind = strings.ToLower(mqtt.PacketType(typ).String())
				}
				ch <- prometheus.MustNewConstMetric(c.bytes, prometheus.CounterValue, float64(n), name, label, kind)
				if packets := sum[direction].Packets[typ]; packets > 0 {
					ch <- prometheus.MustNewConstMetric(c.packets, prometheus.CounterValue, float64(packets), name, label, kind)
				}
			}
		}
	}
}
