package ledger

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/turnout-mqtt/turnout/fsm"
)

type metrics struct {
	notes, carries, retained *prometheus.CounterVec
}

func newMetrics(r prometheus.Registerer, tables *fsm.Tables) *metrics {
	counter := func(name, help, label, first string) *prometheus.CounterVec {
		c := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, []string{label})
		c.WithLabelValues(first)
		r.MustRegister(c)
		return c
	}
	r.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "turnout_subscription_sets", Help: "Distinct sets of subscriptions in the tables.",
	}, func() float64 {
		sets, _ := tables.CountSubscriptionSets()
		return float64(sets)
	}))
	return &metrics{
		notes:   counter("turnout_session_notes_total", "Changes of carried sessions, by result.", "result", noteWritten),
		carries: counter("turnout_carries_total", "Attempts to carry a session, by outcome.", "outcome", "carried"),
		retained: counter("turnout_retained_copies_total",
			"Attempts to copy the retained messages of a device, by outcome.", "outcome", "copied"),
	}
}

func (m *metrics) countOutcomes(c *fsm.SessionChange) {
	if c.Outcome != 0 && c.Outcome != fsm.CarryStarted {
		m.carries.WithLabelValues(c.Outcome.String()).Inc()
	}
	if c.Retained != 0 {
		m.retained.WithLabelValues(c.Retained.String()).Inc()
	}
}
