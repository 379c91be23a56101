package sharing

import "github.com/prometheus/client_golang/prometheus"

var (
	messagesDesc = prometheus.NewDesc("turnout_shared_topic_messages_total",
		"Messages received from members, copies sent to them, copies that they missed, and messages that "+
			"they dropped before a gateway fetched them. The last two continue at the next gateway.", []string{"filter", "event"}, nil)
	membersDesc = prometheus.NewDesc("turnout_shared_topic_members",
		"Brokers of the topic: working or missing. Only the gateway that forwards a topic has its series.", []string{"filter", "state"}, nil)
)

// Describe implements prometheus.Collector.
func (c *Carrier) Describe(out chan<- *prometheus.Desc) {
	out <- messagesDesc
	out <- membersDesc
}

// Collect implements prometheus.Collector.
func (c *Carrier) Collect(out chan<- prometheus.Metric) {
	shares := c.listShares()
	for _, topic := range c.Tables.Topology().SharedTopics {
		if shares[topic.ID] == nil {
			continue
		}
		events, states := map[string]uint64{}, map[string]float64{"working": 0, "missing": 0}
		for _, m := range shares[topic.ID].Status().Members {
			events["received"] += m.Received
			events["sent"] += m.Sent
			events["missed"] += m.Missed
			events["dropped"] += m.Dropped
			if m.Problem == "" {
				states["working"]++
			} else {
				states["missing"]++
			}
		}
		for event, n := range events {
			out <- prometheus.MustNewConstMetric(messagesDesc, prometheus.CounterValue, float64(n), topic.Filter, event)
		}
		for state, n := range states {
			out <- prometheus.MustNewConstMetric(membersDesc, prometheus.GaugeValue, n, topic.Filter, state)
		}
	}
}
