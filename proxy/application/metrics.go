package application

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/proxy/connlog"
)

// Reasons for refusing a message or a filter, as labels. Each needs a line in remedies.
const (
	reasonUnknownDevice = "unknown_device"
	reasonOtherTopic    = "other_topic"
	reasonUnlisted      = "cluster_not_listed"
	reasonUnavailable   = "unavailable"
	reasonBroker        = "broker"
	reasonTooLarge      = "too_large"
	reasonFilter        = "bad_filter"
	reasonTooMany       = "too_many_filters"
	reasonNotStored     = "not_stored"
	reasonBadPacket     = "bad_packet"
	reasonOverflow      = "overflow"
	reasonMemory        = "memory"
)

// metrics has what a Server counts for operators. It is a prometheus.Collector, and reads the gauges from the sessions
// at each scrape.
type metrics struct {
	srv                                               *Server
	connects, closed, messages, refusals, drops, gaps *prometheus.CounterVec
	sessions, legs                                    *prometheus.Desc

	failures       failureLog
	noteConnection func(connlog.Entry)
}

func newMetrics(srv *Server) *metrics {
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		labels = append([]string{"listener"}, labels...)
		return prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
	}
	return &metrics{
		srv: srv, failures: failureLog{entries: map[failureKey]*Failure{}}, noteConnection: func(connlog.Entry) {},
		connects: counter("turnout_application_connects_total", "Connections of applications by result.", "result"),
		closed:   counter("turnout_application_disconnects_total", "Ended connections of applications.", "reason"),
		messages: counter("turnout_application_messages_total", "Messages to and from applications.", "direction"),
		refusals: counter("turnout_application_refusals_total", "Refused messages and filters.", "reason"),
		drops:    counter("turnout_application_drops_total", "Messages that were taken and then dropped.", "reason"),
		gaps:     counter("turnout_application_gaps_total", "Reconnects at which a broker no longer had the session."),
		sessions: prometheus.NewDesc("turnout_application_sessions", "Connected applications.",
			[]string{"listener"}, nil),
		legs: prometheus.NewDesc("turnout_application_legs", "Broker connections that the connected applications need.",
			[]string{"listener", "state"}, nil),
	}
}

// addListener starts the counters at 0, so that the first event shows as an increase.
func (m *metrics) addListener(name string) {
	m.connects.WithLabelValues(name, "accepted")
	m.closed.WithLabelValues(name, endDisconnect.reason)
	m.messages.WithLabelValues(name, "received")
	m.messages.WithLabelValues(name, "published")
	m.gaps.WithLabelValues(name)
	for reason := range remedies {
		m.refusals.WithLabelValues(name, reason)
		m.drops.WithLabelValues(name, reason)
	}
}

func (m *metrics) listCounters() []prometheus.Collector {
	return []prometheus.Collector{m.connects, m.closed, m.messages, m.refusals, m.drops, m.gaps}
}

// Describe implements prometheus.Collector.
func (m *metrics) Describe(out chan<- *prometheus.Desc) {
	for _, c := range m.listCounters() {
		c.Describe(out)
	}
	out <- m.sessions
	out <- m.legs
}

// Collect implements prometheus.Collector.
func (m *metrics) Collect(out chan<- prometheus.Metric) {
	for _, c := range m.listCounters() {
		c.Collect(out)
	}
	sessions, working, missing := map[string]float64{}, map[string]float64{}, map[string]float64{}
	for _, s := range m.srv.Summaries() {
		sessions[s.Key.Listener]++
		for _, l := range s.Legs {
			if l.Problem == "" {
				working[s.Key.Listener]++
			} else {
				missing[s.Key.Listener]++
			}
		}
	}
	for name := range m.srv.Addrs() {
		out <- prometheus.MustNewConstMetric(m.sessions, prometheus.GaugeValue, sessions[name], name)
		out <- prometheus.MustNewConstMetric(m.legs, prometheus.GaugeValue, working[name], name, "working")
		out <- prometheus.MustNewConstMetric(m.legs, prometheus.GaugeValue, missing[name], name, "missing")
	}
}
